package releases

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cluster"
)

// peers has the addresses that the stored nodes know each other by.
var peers = map[int32]string{1: "127.0.0.1:26391", 2: "127.0.0.1:26392", 3: "127.0.0.1:26393"}

// lockAddress is held while the addresses of peers are in use, so that runs on one machine take turns.
const lockAddress = "127.0.0.1:26390"

// TestReleases_Cluster starts the three nodes of an earlier release. Each must have all records, users
// and ACLs. The ongoing transaction is then taken over, and each node is checked again as a plain store.
// Node 3 of the killed cluster has missed the newest entries.
func TestReleases_Cluster(t *testing.T) {
	eachStore(t, "*-cluster-*", func(t *testing.T, dir string, o oncelog.Options) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		defer awaitListener(ctx, lockAddress).Close()
		dirOf := func(node int32) string { return filepath.Join(dir, fmt.Sprint("n", node)) }
		o.Compaction.Disabled = true // the test shows what the release has compacted
		brokers := map[int32]*broker.Broker{}
		for node, address := range peers {
			options := brokerOptions(o)
			options.Cluster = &cluster.Options{Node: node, Peers: peers, Listener: awaitListener(ctx, address)}
			brokers[node] = must(broker.Start(dirOf(node), options))
			defer brokers[node].Close(ctx)
		}
		for node, b := range brokers {
			asLeader(ctx, b.Node(), node, func(store *oncelog.Store) {
				checkRecords(t, store, 30)
				checkClusterTopics(t, store)
			})
			checkServed(t, b, 1)
		}
		asLeader(ctx, brokers[3].Node(), 3, func(store *oncelog.Store) {
			commitNext(ctx, store)
			if strings.Contains(t.Name(), "/0.3.0-") {
				checkLevelRefused(ctx, t, store)
			} else { // Later releases start a cluster at a level with two-phase commit.
				check(must(newTwoPhase(ctx, store, "orders")).Close(ctx))
			}
		})
		for _, b := range brokers {
			retry(ctx, func() error { return b.Node().Confirm(ctx) })
		}
		for node, b := range brokers {
			check(b.Close(ctx))
			detach(t, dirOf(node), o)
			store := must(oncelog.Open(dirOf(node), o))
			checkRecords(t, store, 31)
			checkClusterTopics(t, store)
			check(store.Close(ctx))
		}
	})
}

// retry calls f until it succeeds. It panics with the last error when ctx ends.
func retry(ctx context.Context, f func() error) {
	for err := f(); err != nil; err = f() {
		if ctx.Err() != nil {
			panic(err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func awaitListener(ctx context.Context, address string) (l net.Listener) {
	retry(ctx, func() (err error) {
		l, err = net.Listen("tcp", address)
		return err
	})
	return l
}

// asLeader makes a node the leader, and calls f with its store.
func asLeader(ctx context.Context, n *cluster.Node, number int32, f func(*oncelog.Store)) {
	retry(ctx, func() error { return n.Transfer(ctx, number) }) // it is refused until the node is in sync
	check(n.Lead(ctx, func(_ context.Context, store *oncelog.Store) error {
		f(store)
		return nil
	}))
}

// checkClusterTopics compares a store with what cluster.go.txt wrote.
func checkClusterTopics(t *testing.T, store *oncelog.Store) {
	t.Helper()
	var events []string
	for i := range 100 {
		events = append(events, "="+strconv.Itoa(i))
	}
	// Key k has the number of the last committed transaction up to k. Key 0 was only in an aborted one.
	// Key 11 has a tombstone. No older value is left, even at ReadUncommitted.
	prices := []string{"1=1", "2=2", "3=2", "4=4", "5=5", "6=5", "7=7", "8=8", "9=8", "10=8", "11=", "last=10"}
	for topic, want := range map[string][]string{"events": events, "prices": prices} {
		for _, isolation := range []oncelog.Isolation{oncelog.ReadCommitted, oncelog.ReadUncommitted} {
			reader := must(store.NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{{Topic: topic}}, Isolation: isolation}))
			var got []string
			for record, err := range reader.Records(t.Context()) {
				check(err)
				got = append(got, fmt.Sprintf("%s=%s", record.Key, record.Value))
			}
			reader.Close()
			if !slices.Equal(got, want) {
				t.Errorf("%s at %s has %q, want %q", topic, isolation, got, want)
			}
		}
	}
	if got := must(store.Groups().Fetch(t.Context(), nil, "audit", []oncelog.TopicPartition{{Topic: "events"}}, false)); got[0].Offset != 42 {
		t.Errorf("the group audit is at %d, want 42", got[0].Offset)
	}
}
