package broker

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
)

// TestVirtualBrokers_ListedOnce: clients join the answers of all brokers. As with Kafka, the
// coordinator lists a group or a transaction, and the replicas list a partition.
func TestVirtualBrokers_ListedOnce(t *testing.T) {
	b := startWithOrders(t, Options{VirtualBrokers: 3})
	leaveOpen(t, b, "open")
	if err := b.Store().Groups().Commit(t.Context(), "billing", []oncelog.OffsetCommit{oncelog.OffsetOf(oncelog.TopicPartition{Topic: "orders"}, 0)}, oncelog.CommitOptions{}); err != nil {
		t.Fatal(err)
	}
	first := newPipeline(t, b)
	var got, want []string
	for kind, name := range []string{"billing", "open"} {
		found := roundTrip[*kmsg.FindCoordinatorResponse](first, &kmsg.FindCoordinatorRequest{Version: 1, CoordinatorType: int8(kind), CoordinatorKey: name})
		want = append(want, fmt.Sprint(name, " at ", found.NodeID))
	}
	described := roundTrip[*kmsg.MetadataResponse](first, metadataOfTopic("orders"))
	for _, p := range described.Topics[0].Partitions {
		for _, node := range p.Replicas {
			want = append(want, fmt.Sprint("orders-", p.Partition, " at ", node))
		}
	}
	for _, at := range described.Brokers {
		c, err := net.DialTimeout("tcp", net.JoinHostPort(at.Host, fmt.Sprint(at.Port)), time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		p := &pipeline{c, t}
		for _, g := range roundTrip[*kmsg.ListGroupsResponse](p, &kmsg.ListGroupsRequest{}).Groups {
			got = append(got, fmt.Sprint(g.Group, " at ", at.NodeID))
		}
		for _, s := range roundTrip[*kmsg.ListTransactionsResponse](p, &kmsg.ListTransactionsRequest{}).TransactionStates {
			got = append(got, fmt.Sprint(s.TransactionalID, " at ", at.NodeID))
		}
		for _, topic := range roundTrip[*kmsg.DescribeLogDirsResponse](p, &kmsg.DescribeLogDirsRequest{Version: 1}).Dirs[0].Topics {
			for _, partition := range topic.Partitions {
				if topic.Topic == "orders" {
					got = append(got, fmt.Sprint("orders-", partition.Partition, " at ", at.NodeID))
				}
			}
		}
	}
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		t.Errorf("the brokers list %q, want %q", got, want)
	}
}
