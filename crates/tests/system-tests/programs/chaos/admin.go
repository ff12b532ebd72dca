// Admin requests: topics, reassignments, elections, settings, the quorum and offsets.

package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const metadataTopic = "__cluster_metadata"

// The workloads' topics and their partition counts.
var topics = map[string]int32{
	"log": 4, "source": 2, "middle": 2, "sink": 2, "table": 2, "queue": 2,
	"acks1": 4, "first": 4, "trimmed": 1, "archive": 1, "expiring": 1, "web": 2,
}

type admin struct{ client *kgo.Client }

func (a admin) createTopics() error {
	create := kmsg.NewPtrCreateTopicsRequest()
	for name, partitions := range topics {
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, partitions, 3
		set := func(key, value string) {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
		}
		if name == "table" {
			set("cleanup.policy", "compact")
			set("segment.ms", "500")
			set("min.cleanable.dirty.ratio", "0.2")
		}
		if name == "source" || name == "middle" || name == "queue" || name == "archive" {
			set("remote.storage.enable", "true")
			set("local.retention.ms", "2000")
		}
		if name == "web" || name == "middle" || name == "table" {
			// src/chaos/tables.rs has the same topics.
			set("ottla.iceberg.mode", "auto")
		}
		if name == "expiring" {
			// src/chaos/history/deletions.rs has the same value.
			set("retention.ms", "8000")
		}
		if name == "log" && *unclean {
			set("unclean.leader.election.enable", "true")
		}
		create.Topics = append(create.Topics, topic)
	}
	alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
	alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: shareGroup,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: kmsg.StringPtr("earliest")},
			// Deliveries that are lost on the network count too.
			{Name: "share.delivery.count.limit", Value: kmsg.StringPtr("25")},
		},
	}}
	return retry(func(ctx context.Context) error {
		// The group's configuration goes first: a broker that knows the topics then knows it too.
		altered, err := alter.RequestWith(ctx, a.client)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(altered.Resources[0].ErrorCode); err != nil {
			return err
		}
		created, err := create.RequestWith(ctx, a.client)
		if err != nil {
			return err
		}
		for _, topic := range created.Topics {
			if topic.ErrorCode != kerr.TopicAlreadyExists.Code {
				err = errors.Join(err, kerr.ErrorForCode(topic.ErrorCode))
			}
		}
		return err
	})
}

func (a admin) quorum() (*kmsg.DescribeQuorumResponseTopicPartition, error) {
	ctx, cancel := context.WithTimeout(background, 3*time.Second)
	defer cancel()
	request := kmsg.NewPtrDescribeQuorumRequest()
	request.Topics = []kmsg.DescribeQuorumRequestTopic{
		{Topic: metadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
	}
	response, err := request.RequestWith(ctx, a.client)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return nil, err
	}
	partition := &response.Topics[0].Partitions[0]
	return partition, kerr.ErrorForCode(partition.ErrorCode)
}

func (a admin) voters() (string, error) {
	quorum, err := a.quorum()
	if err != nil {
		return "", err
	}
	text := ""
	for _, voter := range quorum.CurrentVoters {
		text += fmt.Sprintf("%d=%s ", voter.ReplicaID, base64.RawURLEncoding.EncodeToString(voter.ReplicaDirectoryID[:]))
	}
	return text, nil
}

// reassign takes the partition and then its new replicas.
func (a admin) reassign(topic string, words []string) error {
	var numbers []int32
	for _, word := range words {
		number, err := strconv.ParseInt(word, 10, 32)
		if err != nil {
			return err
		}
		numbers = append(numbers, int32(number))
	}
	request := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	request.TimeoutMillis = 2000
	request.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic:      topic,
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: numbers[0], Replicas: numbers[1:]}},
	}}
	return retry(func(ctx context.Context) error {
		response, err := request.RequestWith(ctx, a.client)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
			return err
		}
		return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
	})
}

// electPreferred ignores the partitions' results: a preferred replica may be out of sync.
func (a admin) electPreferred() error {
	return retry(func(ctx context.Context) error {
		request := kmsg.NewPtrElectLeadersRequest()
		request.TimeoutMillis = 2000
		if *spareAcks1 {
			metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, a.client)
			if err != nil {
				return err
			}
			// A null list would mean all topics.
			request.Topics = []kmsg.ElectLeadersRequestTopic{}
			for _, topic := range metadata.Topics {
				wanted := kmsg.ElectLeadersRequestTopic{Topic: *topic.Topic}
				for _, partition := range topic.Partitions {
					wanted.Partitions = append(wanted.Partitions, partition.Partition)
				}
				if wanted.Topic != "acks1" {
					request.Topics = append(request.Topics, wanted)
				}
			}
		}
		_, err := request.RequestWith(ctx, a.client)
		return err
	})
}

// rebalanceLeaders takes the place of auto.leader.rebalance.enable.
func (a admin) rebalanceLeaders() {
	for range time.Tick(5 * time.Second) {
		if err := a.electPreferred(); err != nil {
			log.Printf("preferred election failed: %v", err)
		}
	}
}

func (a admin) setStallTimeout(millis string) error {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "ottla.disk.stall.ms", Value: &millis}},
	}}
	return retry(func(ctx context.Context) error {
		response, err := request.RequestWith(ctx, a.client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(response.Resources[0].ErrorCode)
	})
}

// offsets returns the earliest or latest offset of every partition, including those of the internal topics. For the
// metadata log it always returns the high watermark.
func (a admin) offsets(which int64) (ends map[string]map[int32]int64, err error) {
	err = retry(func(ctx context.Context) error {
		metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, a.client)
		if err != nil {
			return err
		}
		request := kmsg.NewPtrListOffsetsRequest()
		for _, topic := range metadata.Topics {
			wanted := kmsg.ListOffsetsRequestTopic{Topic: *topic.Topic}
			for _, partition := range topic.Partitions {
				one := kmsg.NewListOffsetsRequestTopicPartition()
				one.Partition, one.Timestamp, one.CurrentLeaderEpoch = partition.Partition, which, partition.LeaderEpoch
				wanted.Partitions = append(wanted.Partitions, one)
			}
			request.Topics = append(request.Topics, wanted)
		}
		response, err := request.RequestWith(ctx, a.client)
		if err != nil {
			return err
		}
		quorum, err := a.quorum()
		if err != nil {
			return err
		}
		ends = map[string]map[int32]int64{metadataTopic: {0: quorum.HighWatermark}}
		for _, topic := range response.Topics {
			if ends[topic.Topic] == nil {
				ends[topic.Topic] = map[int32]int64{}
			}
			for _, partition := range topic.Partitions {
				if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
					return fmt.Errorf("ListOffsets of %s-%d: %w", topic.Topic, partition.Partition, err)
				}
				ends[topic.Topic][partition.Partition] = partition.Offset
			}
		}
		return nil
	})
	return ends, err
}
