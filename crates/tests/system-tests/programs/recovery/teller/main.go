// franz-go (transaction version 2, if the cluster has it):  teller BOOTSTRAP NAME
//
// The role `teller` of ../bank.py.
package main

import (
	"context"
	"fmt"
	"io"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	partitions = 4
	accounts   = 8
	timeout    = 10 * time.Second
)

// transact writes the records in one transaction.
func transact(client *kgo.Client, records []*kgo.Record, commits bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	// A request with an unknown outcome outlasts its context.
	defer time.AfterFunc(2*timeout, client.Close).Stop()
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	return client.EndTransaction(ctx, kgo.TransactionEndTry(commits))
}

// transfer writes transfers. Each call has new accounts, because an error leaves the balances unknown.
func transfer(stopped context.Context) error {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.TransactionalID(os.Args[2]),
		kgo.TransactionTimeout(20*time.Second),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		kgo.MetadataMinAge(200*time.Millisecond),
	)
	if err != nil {
		return err
	}
	defer client.Close()
	run, number, balances := fmt.Sprintf("%s.%08x", os.Args[2], rand.Uint32()), 0, [accounts]int{}
	for stopped.Err() == nil {
		payer, amount, commits, after := rand.Intn(accounts), 1+rand.Intn(3), rand.Intn(5) > 0, balances
		payee, label := (payer+1+rand.Intn(partitions-1))%accounts, "aborted"
		if commits {
			label = strconv.Itoa(number)
		}
		var records []*kgo.Record
		for account, change := range map[int]int{payer: -amount, payee: amount} {
			after[account] += change
			leg := fmt.Appendf(nil, "%s %s %d %d", run, label, account, change)
			balance := &kgo.Record{Topic: "balances", Partition: int32(account % 2), Key: fmt.Appendf(nil, "%s/%d", run, account)}
			if after[account] != 0 {
				balance.Value = []byte(strconv.Itoa(after[account]))
			}
			records = append(records, &kgo.Record{Topic: "transfers", Partition: int32(account % partitions), Value: leg}, balance)
		}
		if err := transact(client, records, commits); err != nil {
			return err
		}
		if commits {
			fmt.Println(run, number)
			number, balances = number+1, after
		}
	}
	return nil
}

func main() {
	stopped, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	for stopped.Err() == nil {
		if err := transfer(stopped); err != nil {
			fmt.Fprintf(os.Stderr, "starts again: %v\n", err)
			time.Sleep(100 * time.Millisecond)
		}
	}
}
