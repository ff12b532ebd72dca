// The workloads. Every written value is unique, so a record that is read identifies its write.

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	shareGroup = "share"
	// The process that reads every topic from its start at the end.
	finalReader        = 0
	transactionTimeout = 8 * time.Second
)

type workloads struct {
	writers, consumers *crew
	lastID             atomic.Int64

	mutex  sync.Mutex
	counts map[string]int
	// Keys of acknowledged records, and keys that reached the end of the chain or a share consumer.
	sent, arrived map[string]bool
}

func newWorkloads() *workloads {
	return &workloads{
		writers: newCrew(), consumers: newCrew(),
		counts: map[string]int{}, sent: map[string]bool{}, arrived: map[string]bool{},
	}
}

func (w *workloads) start() {
	w.writeLog()
	w.writeInput("source")
	w.writeInput("queue")
	w.writeTable()
	w.writeTableInTransactions()
	w.writeOverHTTP()
	for member := range 2 {
		w.copyExactlyOnce("classic", member, "source", "middle")
		w.copyExactlyOnce("consumer", member, "middle", "sink", kgo.ServerSideBalancer())
		w.consumeQueue(member)
	}
	for group := range 3 {
		w.commitOffsets(fmt.Sprint("offsets-", group))
	}
	w.tail()
	client := newClient("leaders")
	w.onLeaders(client, "acks1", 300*time.Millisecond, w.writeWithAcks1)
	// Behind a frozen disk, one append of a partition blocks in the kernel, and the other waits for its deadline.
	for range 2 {
		w.onLeaders(client, "first", 1400*time.Millisecond, w.writeAsNewProducer)
	}
	w.onLeaders(client, "trimmed", 500*time.Millisecond, w.writeAndDelete)
	w.onLeaders(client, "archive", 500*time.Millisecond, w.writeAndDelete)
	w.onLeaders(client, "expiring", 500*time.Millisecond, w.writeExpiring)
	w.rebalance()
	describer := newClient("describer")
	w.consumers.every(time.Second, func() { describeGroups(describer) })
}

func (w *workloads) id() int64 { return w.lastID.Add(1) }

func (w *workloads) count(name string) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.counts[name]++
}

func (w *workloads) mark(set map[string]bool, key []byte) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	set[string(key)] = true
}

func (w *workloads) progress() (text string) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for _, name := range []string{
		"log", "classic", "consumer", "table", "table-transactions", "share", "offsets",
		"acks1", "first", "trimmed", "archive", "expiring", "web",
	} {
		text += fmt.Sprintf("%s=%d ", name, w.counts[name])
	}
	return text
}

// newRecord returns a record with a unique value. Without a key, the key is unique too.
func (w *workloads) newRecord(topic string, partition int32, key string) *kgo.Record {
	value := fmt.Sprint(w.id())
	if key == "" {
		key = "k" + value
	}
	return &kgo.Record{Topic: topic, Partition: partition, Key: []byte(key), Value: []byte(value)}
}

func recordEvent(event string, process, begin int64, r *kgo.Record, offset int64) {
	value := "-"
	if r.Value != nil {
		value = string(r.Value)
	}
	record(event, r.Topic, r.Partition, offset, string(r.Key), value, process, begin, now())
}

// recordWrites notes the outcome of a write or a transaction: acked, aborted or unknown.
func recordWrites(outcome string, process, begin int64, records ...*kgo.Record) {
	for _, r := range records {
		offset := int64(-1)
		if outcome == "acked" {
			offset = r.Offset
		}
		recordEvent(outcome, process, begin, r, offset)
	}
}

func write(client *kgo.Client, process int64, r *kgo.Record) bool {
	begin := now()
	if err := client.ProduceSync(background, r).FirstErr(); err != nil {
		log.Printf("write to %s-%d failed: %v", r.Topic, r.Partition, err)
		recordWrites("unknown", process, begin, r)
		return false
	}
	recordWrites("acked", process, begin, r)
	return true
}

func newProducer(name string, options ...kgo.Opt) *kgo.Client {
	return newClient(name, append(options, kgo.ProducerOnDataLossDetected(func(topic string, partition int32) {
		record("symptom", "sequence-lost", topic, partition, now())
	}))...)
}

// poll returns up to limit records, or none after a second.
func poll(client *kgo.Client, limit int) []*kgo.Record {
	ctx, cancel := context.WithTimeout(background, time.Second)
	defer cancel()
	fetches := client.PollRecords(ctx, limit)
	fetches.EachError(func(topic string, partition int32, err error) {
		if loss := (*kgo.ErrDataLoss)(nil); errors.As(err, &loss) {
			log.Print(err)
			record("symptom", "truncated", topic, partition, now())
		} else if ctx.Err() == nil {
			log.Printf("fetch from %s-%d failed: %v", topic, partition, err)
		}
	})
	return fetches.Records()
}

// writeLog runs two writers for each partition on one producer, so several batches are in flight.
func (w *workloads) writeLog() {
	var options []kgo.Opt
	if *acks1 {
		options = []kgo.Opt{kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck())}
	}
	client := newProducer("log", options...)
	for writer := range 2 * topics["log"] {
		process := w.id()
		w.writers.every(400*time.Millisecond, func() {
			if write(client, process, w.newRecord("log", writer/2, "")) {
				w.count("log")
			}
		})
	}
}

// writeInput feeds the exactly-once chain or the share group.
func (w *workloads) writeInput(topic string) {
	client := newProducer(topic)
	for partition := range topics[topic] {
		process := w.id()
		w.writers.every(400*time.Millisecond, func() {
			if r := w.newRecord(topic, partition, ""); write(client, process, r) {
				w.mark(w.sent, r.Key)
			}
		})
	}
}

// tableRecord overwrites or deletes one of a few keys, which gives the cleaner work, or writes a key that is
// never written again, whose loss no later write can hide.
func (w *workloads) tableRecord(process int64, partition int32) *kgo.Record {
	if rand.IntN(2) == 0 {
		return w.newRecord("table", partition, "")
	}
	r := w.newRecord("table", partition, fmt.Sprintf("hot-%d-%d-%d", process, partition, rand.IntN(3)))
	if rand.IntN(6) == 0 {
		r.Value = nil
	}
	return r
}

func (w *workloads) writeTable() {
	client := newProducer("table")
	for partition := range topics["table"] {
		process := w.id()
		w.writers.every(250*time.Millisecond, func() {
			if write(client, process, w.tableRecord(process, partition)) {
				w.count("table")
			}
		})
	}
}

// writeTableInTransactions aborts a third of its transactions. After an error it continues with a new producer,
// which fences the previous one.
func (w *workloads) writeTableInTransactions() {
	const name = "table-transactions"
	process := w.id()
	var client *kgo.Client
	w.writers.every(500*time.Millisecond, func() {
		if client == nil {
			client = newClient(name, kgo.TransactionalID(name), kgo.TransactionTimeout(transactionTimeout))
		}
		err := client.BeginTransaction()
		if err == nil {
			begin, outcome := now(), "aborted"
			records := []*kgo.Record{w.tableRecord(process, 0), w.tableRecord(process, 1)}
			commit := client.ProduceSync(background, records...).FirstErr() == nil && rand.IntN(3) > 0
			err = client.EndTransaction(background, kgo.TransactionEndTry(commit))
			if commit && err == nil {
				outcome = "acked"
				w.count(name)
			} else if commit {
				outcome = "unknown"
			}
			recordWrites(outcome, process, begin, records...)
		}
		if err != nil {
			log.Printf("%s restarts: %v", name, err)
			client.Close()
			client = nil
		}
	})
}

// copyExactlyOnce is one member of a group that copies keys from one topic to the next in transactions.
func (w *workloads) copyExactlyOnce(group string, member int, from, to string, protocol ...kgo.Opt) {
	name, process := fmt.Sprint(group, "-", member), w.id()
	options := clientOptions(name, append(protocol,
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(from), kgo.RequireStableFetchOffsets(),
		kgo.SessionTimeout(4*time.Second), kgo.HeartbeatInterval(700*time.Millisecond), kgo.RebalanceTimeout(rebalanceTimeout),
		kgo.TransactionalID(name), kgo.TransactionTimeout(transactionTimeout))...)
	var session *kgo.GroupTransactSession
	transact := func() error {
		// Initializing the producer first aborts a transaction that the previous session left open.
		if _, _, err := session.Client().ProducerID(background); err != nil {
			return err
		}
		input := poll(session.Client(), 100)
		if len(input) == 0 {
			return nil
		}
		if err := session.Begin(); err != nil {
			return err
		}
		begin, outcome := now(), "aborted"
		var output []*kgo.Record
		for _, r := range input {
			output = append(output, w.newRecord(to, r.Partition, string(r.Key)))
		}
		commit := session.ProduceSync(background, output...).FirstErr() == nil && rand.IntN(8) > 0
		committed, err := session.End(background, kgo.TransactionEndTry(commit))
		if committed && err == nil {
			outcome = "acked"
			w.count(group)
		} else if commit {
			outcome = "unknown"
		}
		recordWrites(outcome, process, begin, output...)
		return err
	}
	w.consumers.every(400*time.Millisecond, func() {
		var err error
		if session == nil {
			if session, err = kgo.NewGroupTransactSession(options...); err != nil {
				log.Fatalf("invalid options of %s: %v", name, err)
			}
		}
		if err = transact(); err != nil {
			log.Printf("%s restarts: %v", name, err)
			session.Close()
			session = nil
		}
	})
}

// deliveries notes when a record arrives, which can be long before a poll returns it.
type deliveries struct {
	process int64
	// The member's last acquisition of each key.
	last sync.Map
}

type acquisition struct {
	count    int32
	deadline time.Time
}

func (d *deliveries) OnFetchRecordBuffered(r *kgo.Record) {
	event := "delivered"
	last, _ := d.last.Swap(string(r.Key), acquisition{r.DeliveryCount(), r.AcquisitionDeadline()})
	// Acquisitions are not stored, so a new leader repeats the delivery count.
	if last, ok := last.(acquisition); ok && (last.count == r.DeliveryCount() || time.Now().After(last.deadline)) {
		event = "reacquired"
	}
	recordEvent(event, d.process, now(), r, r.Offset)
}

// consumeQueue is one member of the share group. It releases some records on their first delivery.
func (w *workloads) consumeQueue(member int) {
	process := w.id()
	var mutex sync.Mutex
	// For each partition with a response since the last poll, whether all acknowledgements succeeded.
	confirmed := map[int32]bool{}
	client := newClient(fmt.Sprint("share-", member), kgo.ShareGroup(shareGroup), kgo.ConsumeTopics("queue"),
		kgo.WithHooks(&deliveries{process: process}),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			mutex.Lock()
			defer mutex.Unlock()
			for _, result := range results {
				before, seen := confirmed[result.Partition]
				confirmed[result.Partition] = result.Err == nil && (before || !seen)
			}
		}))
	w.consumers.every(400*time.Millisecond, func() {
		begin := now()
		records := poll(client, 100)
		mutex.Lock()
		clear(confirmed)
		mutex.Unlock()
		var accepted []*kgo.Record
		for _, r := range records {
			recordEvent("read", process, begin, r, r.Offset)
			if r.DeliveryCount() == 1 && rand.IntN(8) == 0 {
				r.Ack(kgo.AckRelease)
			} else {
				r.Ack(kgo.AckAccept)
				accepted = append(accepted, r)
			}
		}
		err := client.FlushAcks(w.consumers.ctx)
		mutex.Lock()
		defer mutex.Unlock()
		for _, r := range accepted {
			if err == nil && confirmed[r.Partition] {
				recordEvent("accepted", process, begin, r, r.Offset)
				w.count("share")
			} else {
				recordEvent("unconfirmed", process, begin, r, r.Offset)
			}
			w.mark(w.arrived, r.Key)
		}
	})
}

// commitOffsets commits a new offset for one partition and then fetches those of all partitions. Each commit is
// sent once, so its outcome is exact. The fetch goes to the coordinator that acknowledged the commit, because a
// deposed coordinator may return stale offsets.
func (w *workloads) commitOffsets(group string) {
	client := newClient(group)
	var coordinator *kgo.Broker
	step := func(ctx context.Context) error {
		if coordinator == nil {
			find := kmsg.NewPtrFindCoordinatorRequest()
			find.CoordinatorKeys = []string{group}
			found, err := find.RequestWith(ctx, client)
			if err != nil {
				return err
			}
			if err := kerr.ErrorForCode(found.Coordinators[0].ErrorCode); err != nil {
				return err
			}
			coordinator = client.Broker(int(found.Coordinators[0].NodeID))
		}
		topicID, err := logTopicID(ctx, client)
		if err != nil {
			return err
		}
		partition := kmsg.NewOffsetCommitRequestTopicPartition()
		partition.Partition, partition.Offset = rand.Int32N(topics["log"]), w.id()
		commit := kmsg.NewPtrOffsetCommitRequest()
		commit.Group = group
		commit.Topics = []kmsg.OffsetCommitRequestTopic{
			{Topic: "log", TopicID: topicID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{partition}},
		}
		begin := now()
		committed, err := commit.RequestWith(ctx, coordinator)
		if err == nil {
			err = kerr.ErrorForCode(committed.Topics[0].Partitions[0].ErrorCode)
		}
		if err != nil {
			record("offset", "unknown", group, partition.Partition, partition.Offset, begin)
			return err
		}
		record("offset", "acked", group, partition.Partition, partition.Offset, begin)

		wanted := kmsg.NewOffsetFetchRequestGroup()
		wanted.Group = group
		wanted.Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: "log", TopicID: topicID, Partitions: []int32{0, 1, 2, 3}}}
		fetch := kmsg.NewPtrOffsetFetchRequest()
		fetch.Groups = []kmsg.OffsetFetchRequestGroup{wanted}
		fetched, err := fetch.RequestWith(ctx, coordinator)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(fetched.Groups[0].ErrorCode); err != nil {
			return err
		}
		for _, partition := range fetched.Groups[0].Topics[0].Partitions {
			if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
				return err
			}
			record("offset", "read", group, partition.Partition, partition.Offset, now())
		}
		w.count("offsets")
		return nil
	}
	w.writers.every(600*time.Millisecond, func() {
		ctx, cancel := context.WithTimeout(background, 5*time.Second)
		defer cancel()
		if err := step(ctx); err != nil {
			log.Printf("%s: %v", group, err)
			coordinator = nil
		}
	})
}

var knownLogTopicID atomic.Pointer[[16]byte]

func logTopicID(ctx context.Context, client *kgo.Client) (id [16]byte, err error) {
	if known := knownLogTopicID.Load(); known != nil {
		return *known, nil
	}
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("log")}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return id, err
	}
	if err = kerr.ErrorForCode(response.Topics[0].ErrorCode); err == nil {
		id = response.Topics[0].TopicID
		knownLogTopicID.Store(&id)
	}
	return id, err
}

// tail reads committed records while the faults last.
func (w *workloads) tail() {
	client, process := newClient("tail", kgo.ConsumeTopics("log", "sink", "table", "acks1")), w.id()
	w.consumers.every(200*time.Millisecond, func() {
		begin := now()
		for _, r := range poll(client, 1000) {
			recordEvent("read", process, begin, r, r.Offset)
			if r.Topic == "sink" {
				w.mark(w.arrived, r.Key)
			}
		}
	})
}

func (w *workloads) undelivered() (count int) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for key := range w.sent {
		if !w.arrived[key] {
			count++
		}
	}
	return count
}

func (w *workloads) finish(admin admin) error {
	w.writers.stop("writers")
	// The checker reports the records that never arrive.
	for begin := time.Now(); w.undelivered() > 0 && time.Since(begin) < deadline; {
		time.Sleep(100 * time.Millisecond)
	}
	waitForStableGroups(admin.client)
	w.consumers.stop("consumers")
	ends, err := admin.offsets(latest)
	if err != nil {
		return err
	}
	unread, start := map[string]int64{}, map[string]map[int32]kgo.Offset{}
	for topic, partitions := range ends {
		for partition, end := range partitions {
			record("end", topic, partition, end)
			if topics[topic] > 0 && end > 0 {
				unread[fmt.Sprint(topic, "-", partition)] = end
				if start[topic] == nil {
					start[topic] = map[int32]kgo.Offset{}
				}
				start[topic][partition] = kgo.NewOffset().AtStart()
			}
		}
	}
	// With the markers, the last offset of every partition is visible once no transaction is open.
	client := newClient("final", kgo.ConsumePartitions(start), kgo.KeepControlRecords())
	for first := time.Now(); len(unread) > 0; {
		if time.Since(first) > deadline {
			return fmt.Errorf("a read_committed consumer does not reach these high watermarks: %v", unread)
		}
		begin := now()
		records := poll(client, 10000)
		if len(records) == 0 {
			// Retention may have left nothing to read.
			starts, err := admin.offsets(earliest)
			if err != nil {
				return err
			}
			for topic, partitions := range starts {
				for partition, start := range partitions {
					if name := fmt.Sprint(topic, "-", partition); start >= unread[name] {
						delete(unread, name)
					}
				}
			}
		}
		for _, r := range records {
			if !r.Attrs.IsControl() {
				recordEvent("read", finalReader, begin, r, r.Offset)
			}
			if name := fmt.Sprint(r.Topic, "-", r.Partition); r.Offset+1 >= unread[name] {
				delete(unread, name)
			}
		}
	}
	starts, err := admin.offsets(earliest)
	if err != nil {
		return err
	}
	for topic, partitions := range starts {
		for partition, start := range partitions {
			if topics[topic] > 0 && topic != "table" {
				record("start", "read", topic, partition, start, now())
			}
		}
	}
	record("finished")
	return nil
}
