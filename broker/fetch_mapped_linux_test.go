package broker

import (
	"bytes"
	"encoding/binary"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// withSegment starts a broker on a disk, with n batches of 500 KB in the first partition of "orders".
// It returns the path and the batches of their segment.
func withSegment(t *testing.T, n int, so oncelog.Options, o Options) (b *Broker, path string, content []byte) {
	t.Helper()
	dir := t.TempDir()
	so.Durability = oncelog.DurabilityOS
	b, path = serving(t, dir, so, o), filepath.Join(dir, "orders-0", "00000000000000000000.log")
	one := zeros(t, batch.Plain, 500_000)
	for range n {
		if _, err := b.Store().Append(t.Context(), oncelog.TopicPartition{Topic: "orders"}, one, oncelog.AppendOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b, path, content[:n*len(one)]
}

func fetchedOrders(p *pipeline) kmsg.FetchResponseTopicPartition {
	p.t.Helper()
	return roundTrip[*kmsg.FetchResponse](p, fetchOrders(1, 0)).Topics[0].Partitions[0]
}

func TestFetch_FromTheMappingUnlessPread(t *testing.T) {
	for name, c := range map[string]struct {
		store   oncelog.Options
		wrapped bool // as TLS is
	}{"socket": {}, "pread": {store: oncelog.Options{Pread: true}}, "wrapped": {wrapped: true}} {
		var o Options
		if c.wrapped {
			o.Listener = newCounting(t)
		}
		b, _, content := withSegment(t, 2, c.store, o)
		if got := fetchedOrders(newPipeline(t, b)); !bytes.Equal(got.RecordBatches, content) {
			t.Errorf("%s: got %d bytes with the code %d", name, len(got.RecordBatches), got.ErrorCode)
		}
		if mapped := b.Store().Metrics().MappedBytes; (mapped > 0) == c.store.Pread {
			t.Errorf("%s: %d bytes are mapped", name, mapped)
		}
	}
}

// TestFetch_MappedHeadersAreChecked: no checksum covers the base offset, so the client cannot.
func TestFetch_MappedHeadersAreChecked(t *testing.T) {
	b, path, content := withSegment(t, 3, oncelog.Options{}, Options{})
	p, size := newPipeline(t, b), len(content)/3
	fetchedOrders(p)
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(binary.BigEndian.AppendUint64(nil, 0), int64(size)); err != nil {
		t.Fatal(err)
	}
	if got := fetchedOrders(p).RecordBatches; !bytes.Equal(got, content[:size]) {
		t.Errorf("got %d bytes, want the %d before the damage", len(got), size)
	}
}

// stalledFetch returns a client that has asked for more than its socket holds, and reads nothing.
func stalledFetch(t *testing.T, b *Broker) (*pipeline, *kmsg.FetchRequest) {
	p, req := newPipeline(t, b), fetchOrders(1, 0)
	req.Topics[0].Partitions[0].PartitionMaxBytes = 16 << 20
	if err := p.Conn.(*net.TCPConn).SetReadBuffer(64 << 10); err != nil {
		t.Fatal(err)
	}
	p.post(req)
	until(t, "the response has begun", func() bool {
		sending := false
		b.eachConn(func(c *conn) { sending = sending || c.sending.began.Load() != 0 })
		return sending
	})
	return p, req
}

// bothWays runs a test with a broker that sends 15 MB from the mapping, and one that sends them from
// the file.
func bothWays(t *testing.T, test func(t *testing.T, b *Broker, path string, content []byte)) {
	for way, interval := range map[string]time.Duration{"mapping": time.Hour, "file": 10 * time.Millisecond} {
		t.Run(way, func(t *testing.T) {
			b, path, content := withSegment(t, 30, oncelog.Options{CheckpointInterval: interval}, Options{})
			if way == "file" {
				awaitCheckpoint(t, b, 0, 29)
			}
			test(t, b, path, content)
		})
	}
}

func TestFetch_SlowClientOutlivesTheTopic(t *testing.T) { bothWays(t, slowClientOutlivesTheTopic) }

func slowClientOutlivesTheTopic(t *testing.T, b *Broker, _ string, content []byte) {
	p, req := stalledFetch(t, b)
	if used := b.account.Used(); used > 1<<20 {
		t.Errorf("the response takes %d bytes", used)
	}
	if err := b.Store().DeleteTopic(t.Context(), "orders"); err != nil {
		t.Fatal(err)
	}
	if got := responseTo[*kmsg.FetchResponse](p, req).Topics[0].Partitions[0]; !slices.Equal(got.RecordBatches, content) {
		t.Errorf("got %d bytes with the code %d", len(got.RecordBatches), got.ErrorCode)
	}
	until(t, "the segment is unmapped", func() bool { return b.Store().Metrics().MappedBytes == 0 })
}

func TestFetch_SegmentIsCutUnderAResponse(t *testing.T) { bothWays(t, segmentIsCutUnderAResponse) }

func segmentIsCutUnderAResponse(t *testing.T, b *Broker, path string, _ []byte) {
	p, req := stalledFetch(t, b)
	if err := os.Truncate(path, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := p.receive(req); err == nil || isTimeout(err) {
		t.Errorf("the connection is not closed: %v", err)
	}
	if got := fetchedOrders(newPipeline(t, b)); got.ErrorCode == 0 {
		t.Errorf("the next fetch has %d bytes and no error", len(got.RecordBatches))
	}
}
