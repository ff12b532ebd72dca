// Rebalances of a consumer group (KIP-848), and the coordinators' state of all such groups.

package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	rebalancingGroup = "rebalancing"
	rebalanceTimeout = 5 * time.Second
	// The longest wait for stable groups at the end. The checker reports a stall before it is over.
	stableTimeout = 45 * time.Second
)

var consumerGroups = []string{"consumer", rebalancingGroup}

// rebalance runs one member that stays, and one that keeps joining and leaving. They fetch nothing.
func (w *workloads) rebalance() {
	join := func(name string) *kgo.Client {
		client := newClient(name, kgo.ServerSideBalancer(), kgo.ConsumerGroup(rebalancingGroup), kgo.ConsumeTopics("log"),
			kgo.DisableAutoCommit(), kgo.RebalanceTimeout(rebalanceTimeout))
		client.PauseFetchTopics("log")
		return client
	}
	join("staying")
	w.writers.every(500*time.Millisecond, func() {
		client := join("leaving")
		select {
		case <-time.After(3 * time.Second):
		case <-w.writers.ctx.Done():
		}
		client.Close()
	})
}

// describeGroups records each group whose coordinator responds. It returns whether all of them are stable.
func describeGroups(client *kgo.Client) bool {
	ctx, cancel := context.WithTimeout(background, 2*time.Second)
	defer cancel()
	request := kmsg.NewPtrConsumerGroupDescribeRequest()
	request.Groups = consumerGroups
	stable := 0
	for _, shard := range client.RequestSharded(ctx, request) {
		if shard.Err != nil {
			continue
		}
		for _, group := range shard.Resp.(*kmsg.ConsumerGroupDescribeResponse).Groups {
			if group.ErrorCode != 0 {
				continue
			}
			fields := []any{"group", group.Group, shard.Meta.NodeID, now(), group.State, group.Epoch, group.AssignmentEpoch}
			for _, m := range group.Members {
				fields = append(fields, m.ClientID+"/"+m.MemberID, m.MemberEpoch, listed(m.Assignment), listed(m.TargetAssignment))
			}
			record(fields...)
			if group.State == "Stable" || group.State == "Empty" {
				stable++
			}
		}
	}
	return stable == len(consumerGroups)
}

func listed(assignment kmsg.Assignment) string {
	var names []string
	for _, topic := range assignment.TopicPartitions {
		for _, partition := range topic.Partitions {
			names = append(names, fmt.Sprint(topic.Topic, "-", partition))
		}
	}
	slices.Sort(names)
	return "[" + strings.Join(names, ",") + "]"
}

func waitForStableGroups(client *kgo.Client) {
	for begin := time.Now(); !describeGroups(client) && time.Since(begin) < stableTimeout; {
		time.Sleep(300 * time.Millisecond)
	}
}
