package serve

import (
	"crypto/tls"
	"testing"
	"time"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestFitLimits has the values of the table in docs/reference/limits.md.
func TestFitLimits(t *testing.T) {
	s := fitted(t, 256*mib, "", "")
	want := broker.LimitOptions{Producers: 131_072, GroupBytes: 16 * mib, TransactionalIDBytes: 8 * mib, Partitions: 4096, DecompressedBytes: 16 * mib}
	if s.options.Limits != want {
		t.Errorf("the limits are %+v, want %+v", s.options.Limits, want)
	}
	if s := fitted(t, "max", "", ""); s.options.Limits != (broker.LimitOptions{}) || s.options.ConnectionsMax != 0 {
		t.Errorf("without a memory limit, the limits are %+v and %d connections", s.options.Limits, s.options.ConnectionsMax)
	}
	if s := fitted(t, 256*mib, "message.max.bytes=33554432", ""); s.options.Limits.DecompressedBytes != 32*mib {
		t.Errorf("batches of 32 MiB may decompress to %d bytes", s.options.Limits.DecompressedBytes)
	}
}

func TestFitLimits_Connections(t *testing.T) {
	if vfs.DescriptorsMax() <= 4096 {
		t.Skip("the limit on open files allows fewer connections")
	}
	s := fitted(t, 256*mib, "", "")
	plain := s.options.ConnectionsMax
	s.options.ConnectionsMax, s.options.Listeners = 0, []broker.Listener{{}, {TLS: new(tls.Config)}}
	s.fitLimits()
	if plain != 2048 || s.options.ConnectionsMax != 1024 {
		t.Errorf("%d connections are allowed, and %d with TLS", plain, s.options.ConnectionsMax)
	}
}

func TestFitLimits_ExplicitWins(t *testing.T) {
	s := fitted(t, 256*mib, limitsFile+"oncelog.producers.min.idle.ms=1000\n", "")
	want := broker.LimitOptions{Producers: 1, ProducerIdleMin: time.Second, GroupBytes: 2, TransactionalIDBytes: 3, Partitions: 4, DecompressedBytes: 5}
	if s.options.Limits != want || s.options.ConnectionsMax != 6 {
		t.Errorf("the limits are %+v and %d connections", s.options.Limits, s.options.ConnectionsMax)
	}
	if _, err := configured(t, "oncelog.decompressed.max.bytes=134217729", nil, "--data", "data"); err == nil {
		t.Error("a batch may decompress to more than readers take")
	}
}

const limitsFile = "oncelog.producers.max=1\noncelog.groups.max.bytes=2\noncelog.transactional.ids.max.bytes=3\n" +
	"oncelog.partitions.max=4\noncelog.decompressed.max.bytes=5\nmax.connections=6\n"
