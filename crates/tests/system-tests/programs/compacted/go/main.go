// franz-go, sarama and kafka-go:  read LIBRARY BOOTSTRAP TOPIC END
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

var out = bufio.NewWriter(os.Stdout)

func show(offset int64, key, value []byte) {
	text := string(value)
	if value == nil {
		text = "(none)"
	}
	fmt.Fprintf(out, "%d\t%s\t%s\n", offset, key, text)
}

// It has no position of its own for a partition that was assigned: the next record is one past the last.
func franz(bootstrap, topic string, end int64) (int64, error) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(bootstrap),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxPartitionBytes(20000),
	)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	position := int64(0)
	for position < end {
		fetches := client.PollFetches(context.Background())
		if errs := fetches.Errors(); len(errs) > 0 {
			return position, errs[0].Err
		}
		fetches.EachRecord(func(record *kgo.Record) {
			show(record.Offset, record.Key, record.Value)
			position = record.Offset + 1
		})
	}
	return position, nil
}

func saramas(bootstrap, topic string, end int64) (int64, error) {
	config := sarama.NewConfig()
	config.Version = sarama.V2_8_0_0
	config.Consumer.Return.Errors = true
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Fetch.Default = 20000
	consumer, err := sarama.NewConsumer([]string{bootstrap}, config)
	if err != nil {
		return 0, err
	}
	defer consumer.Close()
	partition, err := consumer.ConsumePartition(topic, 0, sarama.OffsetOldest)
	if err != nil {
		return 0, err
	}
	defer partition.Close()
	position := int64(0)
	for position < end {
		select {
		case record := <-partition.Messages():
			show(record.Offset, record.Key, record.Value)
			position = record.Offset + 1
		case err := <-partition.Errors():
			return position, err
		}
	}
	return position, nil
}

func segmentio(bootstrap, topic string, end int64) (int64, error) {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers:        []string{bootstrap},
		Topic:          topic,
		IsolationLevel: kafka.ReadCommitted,
		MaxBytes:       20000,
	})
	defer reader.Close()
	for reader.Offset() < end {
		record, err := reader.ReadMessage(context.Background())
		if err != nil {
			return reader.Offset(), err
		}
		// It gives out what ends a transaction as if it were a record.
		if key := string(record.Key); key != "\x00\x00\x00\x00" && key != "\x00\x00\x00\x01" {
			show(record.Offset, record.Key, record.Value)
		}
	}
	return reader.Offset(), nil
}

func main() {
	libraries := map[string]func(string, string, int64) (int64, error){
		"franz-go": franz, "sarama": saramas, "kafka-go": segmentio,
	}
	end, err := strconv.ParseInt(os.Args[4], 10, 64)
	position := int64(0)
	if err == nil {
		position, err = libraries[os.Args[1]](os.Args[2], os.Args[3], end)
	}
	fmt.Fprintln(out, "position", position)
	out.Flush()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
