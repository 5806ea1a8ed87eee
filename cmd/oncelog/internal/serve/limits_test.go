package serve

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog/broker"
)

func TestFitLimits(t *testing.T) {
	for limit, want := range map[any]broker.LimitOptions{256 * mib: {StateBytes: 128 * mib}, "max": {}} {
		if s := fitted(t, limit, "", ""); s.options.Limits != want || s.options.ConnectionsMax != 0 {
			t.Errorf("with %v, the limits are %+v and %d connections", limit, s.options.Limits, s.options.ConnectionsMax)
		}
	}
}

func TestFitLimits_ExplicitWins(t *testing.T) {
	s := fitted(t, 256*mib, limitsFile+"oncelog.producers.min.idle.ms=1000\n", "")
	want := broker.LimitOptions{StateBytes: 128 * mib, Producers: 1, ProducerIdleMin: time.Second, GroupBytes: 2, TransactionalIDBytes: 3, Partitions: 4, DecompressedBytes: 5}
	if s.options.Limits != want || s.options.ConnectionsMax != 6 {
		t.Errorf("the limits are %+v and %d connections", s.options.Limits, s.options.ConnectionsMax)
	}
	if _, err := configured(t, "oncelog.decompressed.max.bytes=134217729", nil, "--data", "data"); err == nil {
		t.Error("a batch may decompress to more than readers take")
	}
}

const limitsFile = "oncelog.producers.max=1\noncelog.groups.max.bytes=2\noncelog.transactional.ids.max.bytes=3\n" +
	"oncelog.partitions.max=4\noncelog.decompressed.max.bytes=5\nmax.connections=6\n"
