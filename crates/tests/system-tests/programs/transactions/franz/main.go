// franz-go:  worker BOOTSTRAP INPUT OUTPUT GROUP ID
//
// A worker that reads, writes what it has read, sends its offsets and commits, until standard input ends. Prints
// `committed COUNT` after each transaction.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// begin joins as the static member that this worker was before, and ends what it left open, so that nobody waits for either.
func begin(ctx context.Context) (*kgo.GroupTransactSession, error) {
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.ConsumeTopics(os.Args[2]),
		kgo.DefaultProduceTopic(os.Args[3]),
		kgo.ConsumerGroup(os.Args[4]),
		kgo.InstanceID(os.Args[5]),
		kgo.TransactionalID(os.Args[5]),
		kgo.TransactionTimeout(15*time.Second),
		kgo.SessionTimeout(10*time.Second),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.RequireStableFetchOffsets(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, func() string {
			return time.Now().Format("15:04:05.000 ")
		})),
	)
	if err != nil {
		return nil, err
	}
	for {
		_, _, err = session.Client().ProducerID(ctx)
		if err == nil || !kerr.IsRetriable(err) {
			return session, err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// work does one transaction; an error means that the session cannot go on.
func work(ctx context.Context, session *kgo.GroupTransactSession) error {
	poll, done := context.WithTimeout(ctx, 200*time.Millisecond)
	fetches := session.PollRecords(poll, 50)
	done()
	fetches.EachError(func(topic string, partition int32, err error) {
		if poll.Err() == nil {
			fmt.Fprintf(os.Stderr, "read %s-%d: %v\n", topic, partition, err)
		}
	})
	if fetches.NumRecords() == 0 {
		return nil
	}
	if err := session.Begin(); err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	first := kgo.AbortingFirstErrPromise(session.Client())
	fetches.EachRecord(func(record *kgo.Record) {
		session.Produce(ctx, &kgo.Record{Value: record.Value}, first.Promise())
	})
	failed := first.Err()
	committed, err := session.End(ctx, failed == nil)
	if err != nil {
		return fmt.Errorf("end: %w", err)
	}
	if committed {
		fmt.Printf("committed %d\n", fetches.NumRecords())
	} else {
		fmt.Fprintf(os.Stderr, "aborted: a rebalance, or %v\n", failed)
	}
	return nil
}

func main() {
	stopped := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(stopped)
	}()
	ctx := context.Background()
	session, err := begin(ctx)
	for {
		select {
		case <-stopped:
			if session != nil {
				session.Close()
			}
			return
		default:
		}
		if err == nil {
			err = work(ctx, session)
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "begins anew: %v\n", err)
			if session != nil {
				session.Close()
			}
			session, err = begin(ctx)
		}
	}
}
