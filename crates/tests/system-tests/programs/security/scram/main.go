// Sarama, kafka-go and franz-go write one record each, over TLS and by SCRAM, and read it back.
//
//	scram BOOTSTRAP CA MECHANISM USER PASSWORD TOPIC
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	kafkascram "github.com/segmentio/kafka-go/sasl/scram"
	"github.com/twmb/franz-go/pkg/kgo"
	franzscram "github.com/twmb/franz-go/pkg/sasl/scram"
	"github.com/xdg-go/scram"
)

func check(err error, what string) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", what, err)
		os.Exit(1)
	}
}

func main() {
	bootstrap, mechanism, user, password, topic := os.Args[1], os.Args[3], os.Args[4], os.Args[5], os.Args[6]
	pem, err := os.ReadFile(os.Args[2])
	check(err, "the authority")
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM(pem)
	trust := &tls.Config{RootCAs: authorities}
	viaSarama(bootstrap, trust, mechanism, user, password, topic)
	viaKafkaGo(bootstrap, trust, mechanism, user, password, topic)
	viaFranz(bootstrap, trust, mechanism, user, password, topic)
}

// What Sarama leaves to its users.
type conversation struct {
	hash scram.HashGeneratorFcn
	*scram.ClientConversation
}

func (c *conversation) Begin(user, password, authorization string) error {
	client, err := c.hash.NewClient(user, password, authorization)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}

func viaSarama(bootstrap string, trust *tls.Config, mechanism, user, password, topic string) {
	config := sarama.NewConfig()
	config.Version = sarama.V3_6_0_0
	config.Producer.Return.Successes = true
	config.Net.TLS.Enable, config.Net.TLS.Config = true, trust
	config.Net.SASL.Enable, config.Net.SASL.User, config.Net.SASL.Password = true, user, password
	config.Net.SASL.Mechanism = sarama.SASLMechanism(mechanism)
	hash := scram.SHA512
	if mechanism == sarama.SASLTypeSCRAMSHA256 {
		hash = scram.SHA256
	}
	config.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &conversation{hash: hash} }
	producer, err := sarama.NewSyncProducer([]string{bootstrap}, config)
	check(err, "sarama")
	partition, offset, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder("sarama " + mechanism)})
	check(err, "sarama writes")
	consumer, err := sarama.NewConsumer([]string{bootstrap}, config)
	check(err, "sarama")
	records, err := consumer.ConsumePartition(topic, partition, offset)
	check(err, "sarama reads")
	select {
	case record := <-records.Messages():
		fmt.Println(string(record.Value))
	case <-time.After(20 * time.Second):
		check(context.DeadlineExceeded, "sarama reads")
	}
}

func viaKafkaGo(bootstrap string, trust *tls.Config, mechanism, user, password, topic string) {
	algorithm := kafkascram.SHA512
	if mechanism == "SCRAM-SHA-256" {
		algorithm = kafkascram.SHA256
	}
	login, err := kafkascram.Mechanism(algorithm, user, password)
	check(err, "kafka-go")
	dialer := &kafka.Dialer{Timeout: 10 * time.Second, TLS: trust, SASLMechanism: login}
	connection, err := dialer.DialLeader(context.Background(), "tcp", bootstrap, topic, 0)
	check(err, "kafka-go")
	end, err := connection.ReadLastOffset()
	check(err, "kafka-go asks for the end")
	_, err = connection.WriteMessages(kafka.Message{Value: []byte("kafka-go " + mechanism)})
	check(err, "kafka-go writes")
	_, err = connection.Seek(end, kafka.SeekAbsolute)
	check(err, "kafka-go")
	check(connection.SetReadDeadline(time.Now().Add(20*time.Second)), "kafka-go")
	record, err := connection.ReadMessage(1 << 20)
	check(err, "kafka-go reads")
	fmt.Println(string(record.Value))
}

func viaFranz(bootstrap string, trust *tls.Config, mechanism, user, password, topic string) {
	who := franzscram.Auth{User: user, Pass: password}
	login := who.AsSha512Mechanism()
	if mechanism == "SCRAM-SHA-256" {
		login = who.AsSha256Mechanism()
	}
	patience, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.DialTLSConfig(trust), kgo.SASL(login))
	check(err, "franz-go")
	wanted := "franz-go " + mechanism
	written, err := client.ProduceSync(patience, &kgo.Record{Topic: topic, Value: []byte(wanted)}).First()
	check(err, "franz-go writes")
	client.AddConsumePartitions(map[string]map[int32]kgo.Offset{
		topic: {written.Partition: kgo.NewOffset().At(written.Offset)},
	})
	fetched := client.PollFetches(patience)
	check(fetched.Err(), "franz-go reads")
	fmt.Println(string(fetched.Records()[0].Value))
}
