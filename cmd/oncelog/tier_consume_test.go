package main

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/broker/brokertest"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// The bucket answers only once it has a request for every partition, so scans that take turns would time out.
func TestConsume_ScansPartitionsAtOnce(t *testing.T) {
	const partitions = 8
	objects := membucket.New()
	b := brokertest.StartWith(t, "", broker.Options{Store: oncelog.Options{Tier: oncelog.TierOptions{Bucket: objects, Interval: time.Hour, RestorePointInterval: -1}}})
	s := b.Store()
	noError(t, s.CreateTopic(t.Context(), "history", oncelog.TopicConfig{Partitions: partitions, Cleanup: oncelog.CleanupDelete, SegmentBytes: 300, Tiered: true, LocalRetentionBytes: 1}))
	for i := range int32(partitions) {
		fillSegments(t, s, oncelog.TopicPartition{Topic: "history", Index: i})
	}
	noError(t, s.SyncTier(t.Context()))
	var mu sync.Mutex
	asked, all := map[tier.Key]bool{}, make(chan struct{})
	objects.SetFaults(func(r membucket.Request) membucket.Fault {
		n, isSegment := tier.ParseObject(r.Name)
		if !isSegment {
			return membucket.Fault{}
		}
		mu.Lock()
		defer mu.Unlock()
		if !asked[n.Key] && len(asked) == partitions-1 {
			close(all)
		}
		asked[n.Key] = true
		return membucket.Fault{Hold: all}
	})
	var out strings.Builder
	code := run([]string{"consume", "--server", b.Addr(), "--topic", "history", "--from", "-2", "--format", "<%o>"}, &out, &out)
	if code != 0 || strings.Count(out.String(), "<2>") != partitions || strings.Count(out.String(), "<") != 2*partitions {
		t.Errorf("exit status %d, want the last two records of each partition:\n%s", code, &out)
	}
}
