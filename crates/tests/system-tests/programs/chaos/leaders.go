// The workloads that write to a partition's leader on their own connection. Unlike a client library they never retry,
// know which broker responded, and wait for a response for longer than any fault lasts.

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	responseTimeout = 20 * time.Second
	// The timeout that Produce and DeleteRecords pass to the broker.
	operationTimeoutMillis = 1000
	noProducerID           = -1
	earliest, latest       = -2, -1
)

// A leader is a connection to the broker that led a partition when it was opened. It uses no flexible versions.
type leader struct {
	conn      net.Conn
	id        int32
	topic     string
	partition int32
	process   int64
}

func (l *leader) connect(client *kgo.Client) error {
	ctx, cancel := context.WithTimeout(background, 3*time.Second)
	defer cancel()
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &l.topic}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	for _, partition := range response.Topics[0].Partitions {
		for _, broker := range response.Brokers {
			if partition.Partition == l.partition && partition.Leader == broker.NodeID {
				l.id = broker.NodeID
				l.conn, err = net.DialTimeout("tcp", net.JoinHostPort(broker.Host, fmt.Sprint(broker.Port)), time.Second)
				return err
			}
		}
	}
	return errors.New("no leader")
}

// send writes all requests at once.
func (l *leader) send(requests ...kmsg.Request) error {
	var frames []byte
	for _, request := range requests {
		frames = kmsg.NewRequestFormatter(kmsg.FormatterClientID(l.topic)).AppendRequest(frames, request, 0)
	}
	if err := l.conn.SetDeadline(time.Now().Add(responseTimeout)); err != nil {
		return err
	}
	_, err := l.conn.Write(frames)
	return err
}

func (l *leader) receive(response kmsg.Response) error {
	// The length and the correlation id.
	var header [8]byte
	if _, err := io.ReadFull(l.conn, header[:]); err != nil {
		return err
	}
	body := make([]byte, binary.BigEndian.Uint32(header[:])-4)
	if _, err := io.ReadFull(l.conn, body); err != nil {
		return err
	}
	return response.ReadFrom(body)
}

func (l *leader) call(request kmsg.Request, response kmsg.Response) error {
	response.SetVersion(request.GetVersion())
	if err := l.send(request); err != nil {
		return err
	}
	return l.receive(response)
}

// encodeBatch returns a batch of one record.
func encodeBatch(r *kgo.Record, timestampMillis, producerID int64, sequence int32) []byte {
	// The length comes first, and is one byte as long as it is zero.
	record := (&kmsg.Record{Key: r.Key, Value: r.Value}).AppendTo(nil)[1:]
	batch := kmsg.RecordBatch{
		Magic: 2, FirstTimestamp: timestampMillis, MaxTimestamp: timestampMillis,
		ProducerID: producerID, FirstSequence: sequence,
		NumRecords: 1, Records: append(binary.AppendVarint(nil, int64(len(record))), record...),
	}
	if producerID == noProducerID {
		batch.ProducerEpoch, batch.FirstSequence = -1, -1
	}
	bytes := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(bytes[8:], uint32(len(bytes)-12))
	binary.BigEndian.PutUint32(bytes[17:], crc32.Checksum(bytes[21:], crc32.MakeTable(crc32.Castagnoli)))
	return bytes
}

// produce pipelines one request for each record, with sequence numbers from 0, and records their outcomes. The
// records' timestamp is the time at which the history says that their writes began.
func (l *leader) produce(acks int16, producerID int64, records ...*kgo.Record) (failure error) {
	const version = 8
	begin := now()
	var requests []kmsg.Request
	for sequence, r := range records {
		data := kmsg.ProduceRequestTopicPartition{
			Partition: l.partition, Records: encodeBatch(r, begin/1000, producerID, int32(sequence)),
		}
		requests = append(requests, &kmsg.ProduceRequest{
			Version: version, Acks: acks, TimeoutMillis: operationTimeoutMillis,
			Topics: []kmsg.ProduceRequestTopic{{Topic: l.topic, Partitions: []kmsg.ProduceRequestTopicPartition{data}}},
		})
	}
	broken := l.send(requests...)
	for _, r := range records {
		response := kmsg.ProduceResponse{Version: version}
		if broken == nil {
			broken = l.receive(&response)
		}
		err := broken
		if err == nil {
			result := response.Topics[0].Partitions[0]
			r.Offset, err = result.BaseOffset, kerr.ErrorForCode(result.ErrorCode)
		}
		if err == nil {
			recordWrites("acked", l.process, begin, r)
		} else {
			recordWrites("unknown", l.process, begin, r)
			failure = errors.Join(failure, fmt.Errorf("%s: %w", r.Key, err))
		}
	}
	return failure
}

// onLeaders runs step repeatedly for each partition of the topic. After an error it looks for the leader again.
func (w *workloads) onLeaders(client *kgo.Client, topic string, pause time.Duration, step func(*leader) error) {
	for partition := range topics[topic] {
		l := &leader{topic: topic, partition: partition, process: w.id()}
		w.writers.every(pause, func() {
			var err error
			if l.conn == nil {
				err = l.connect(client)
			}
			if err == nil {
				err = step(l)
			}
			if err == nil {
				w.count(topic)
				return
			}
			log.Printf("%s-%d on broker %d: %q", topic, partition, l.id, err)
			if l.conn != nil {
				l.conn.Close()
				l.conn = nil
			}
		})
	}
}

// writeWithAcks1 names the broker in each key. Behind a frozen disk, its second record is still unread when the first
// times out.
func (w *workloads) writeWithAcks1(l *leader) error {
	key := fmt.Sprint("broker-", l.id)
	return l.produce(1, noProducerID, w.newRecord(l.topic, l.partition, key), w.newRecord(l.topic, l.partition, key))
}

// writeAsNewProducer sends the first batches of a new idempotent producer. Each key is PRODUCER-SEQUENCE.
func (w *workloads) writeAsNewProducer(l *leader) error {
	var producer kmsg.InitProducerIDResponse
	if err := l.call(&kmsg.InitProducerIDRequest{Version: 1}, &producer); err != nil {
		return err
	}
	if err := kerr.ErrorForCode(producer.ErrorCode); err != nil {
		return err
	}
	var records []*kgo.Record
	for sequence := range 3 {
		records = append(records, w.newRecord(l.topic, l.partition, fmt.Sprint(producer.ProducerID, "-", sequence)))
	}
	return l.produce(-1, producer.ProducerID, records...)
}

// writeAndReadStart returns the offset of its record. A deposed leader may report a stale log start offset, so the
// write goes first: its acknowledgement shows that the broker has led the partition since the last DeleteRecords.
func (w *workloads) writeAndReadStart(l *leader) (int64, error) {
	r := w.newRecord(l.topic, l.partition, "")
	if err := l.produce(-1, noProducerID, r); err != nil {
		return 0, err
	}
	wanted := []kmsg.ListOffsetsRequestTopicPartition{{Partition: l.partition, Timestamp: earliest}}
	request := kmsg.ListOffsetsRequest{
		Version: 1, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: l.topic, Partitions: wanted}},
	}
	var response kmsg.ListOffsetsResponse
	if err := l.call(&request, &response); err != nil {
		return 0, err
	}
	result := response.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(result.ErrorCode); err != nil {
		return 0, err
	}
	record("start", "read", l.topic, l.partition, result.Offset, now())
	return r.Offset, nil
}

func (w *workloads) writeExpiring(l *leader) error {
	_, err := w.writeAndReadStart(l)
	return err
}

// writeAndDelete sometimes deletes the older half of all offsets.
func (w *workloads) writeAndDelete(l *leader) error {
	end, err := w.writeAndReadStart(l)
	if err != nil || rand.IntN(2) == 0 {
		return err
	}
	wanted := []kmsg.DeleteRecordsRequestTopicPartition{{Partition: l.partition, Offset: end / 2}}
	request := kmsg.DeleteRecordsRequest{
		Version: 1, TimeoutMillis: operationTimeoutMillis,
		Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: l.topic, Partitions: wanted}},
	}
	var response kmsg.DeleteRecordsResponse
	if err = l.call(&request, &response); err == nil {
		err = kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
	}
	outcome := "acked"
	if err != nil {
		outcome = "unknown"
	}
	record("start", outcome, l.topic, l.partition, end/2, now())
	return err
}
