package broker

import (
	"bytes"
	"context"
	"crypto/ed25519"
	cryptorand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// awaitCheckpoint waits until the batch at an offset of a partition of "orders" may be sent from its file.
func awaitCheckpoint(t *testing.T, b *Broker, partition int, offset int64) {
	t.Helper()
	asked := []oncelog.FetchRequest{{Topic: "orders", Index: int32(partition), Offset: offset}}
	until(t, "a checkpoint covers the batch", func() bool {
		results, err := b.Store().Fetch(t.Context(), asked, oncelog.FetchOptions{InPlace: true})
		if err != nil {
			t.Fatal(err)
		}
		defer results[0].Close()
		return results[0].CanSendFile()
	})
}

// checkpointBytes makes a checkpoint due in aloneAndInCluster.
const checkpointBytes = 1_000_000

// checkpointed appends a second batch to a partition, and waits for the checkpoint that it causes.
func checkpointed(t *testing.T, b *Broker, partition int) {
	t.Helper()
	noiseIn(t, b, partition, checkpointBytes)
	awaitCheckpoint(t, b, partition, 1)
}

// aloneAndInCluster runs a test with a broker of each kind on the disk. It has no topic.
func aloneAndInCluster(t *testing.T, test func(t *testing.T, b *Broker, dir string)) {
	o := Options{Store: oncelog.Options{CheckpointInterval: time.Hour, CheckpointBytes: checkpointBytes}}
	t.Run("alone", func(t *testing.T) {
		dir := t.TempDir()
		b, err := Start(dir, o)
		if err != nil {
			t.Fatal(err)
		}
		closeAtCleanup(t, b)
		test(t, b, dir)
	})
	t.Run("cluster", func(t *testing.T) {
		b, dir := clusterOfOne(t, o)
		test(t, b, dir)
	})
}

// noiseIn appends a batch with so many random bytes to a partition of "orders", and returns it as
// it is stored.
func noiseIn(t *testing.T, b *Broker, partition int, size int) []byte {
	t.Helper()
	value, tp := make([]byte, size), oncelog.TopicPartition{Topic: "orders", Index: int32(partition)}
	for i := range value {
		value[i] = byte(1 + rand.N(255))
	}
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(1, nil, value)
	one, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	at, err := b.Store().Append(t.Context(), tp, one, oncelog.AppendOptions{})
	if err != nil {
		t.Fatal(err)
	}
	stored, err := b.Store().Fetch(t.Context(), []oncelog.FetchRequest{{TopicPartition: tp, Offset: at.BaseOffset}}, oncelog.FetchOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer stored[0].Close()
	return slices.Clone(stored[0].Bytes())
}

// TestFetch_PartitionsOfEverySize mixes records that are copied, written from memory and sent from
// their file, in versions that end with records and with tags.
func TestFetch_PartitionsOfEverySize(t *testing.T) {
	sample.Slow(t)
	aloneAndInCluster(t, func(t *testing.T, b *Broker, _ string) {
		sizes := []int{sendFileMin, 10, copiedMax, 900_000, 300_000, 50_000, 0, 400_000, 250_000}
		const late = 7 // this partition has no checkpoint
		if err := b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: len(sizes)}); err != nil {
			t.Fatal(err)
		}
		want := make([][]byte, len(sizes))
		for i, size := range sizes {
			if size > 0 {
				want[i] = noiseIn(t, b, i, size)
			}
			if size > copiedMax && i != late {
				checkpointed(t, b, i)
			}
		}
		p, records := newPipeline(t, b), 0
		for _, version := range []int16{4, 11, 12} {
			for n := 1; n <= len(sizes); n++ {
				req := fetchOrders(n, 0)
				req.Version = version
				for i := range n {
					req.Topics[0].Partitions[i].PartitionMaxBytes = int32(len(want[i]))
				}
				got := roundTrip[*kmsg.FetchResponse](p, req).Topics[0].Partitions
				records += len(bytes.Join(want[:n], nil))
				if !slices.EqualFunc(got, want[:n], func(a kmsg.FetchResponseTopicPartition, b []byte) bool { return bytes.Equal(a.RecordBatches, b) }) {
					t.Errorf("version %d, %d partitions: other records have arrived", version, n)
				}
			}
		}
		until(t, "the records count as sent", func() bool { return b.Metrics().SentBytes > int64(records) })
	})
}

// TestFetch_FromTheFileOnlyBelowTheRecoveryPoint changes a byte of a segment while the response lies
// in the client's socket. The client sees that only if nothing has copied the byte.
func TestFetch_FromTheFileOnlyBelowTheRecoveryPoint(t *testing.T) {
	sample.Slow(t)
	aloneAndInCluster(t, func(t *testing.T, b *Broker, dir string) {
		if err := b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{}); err != nil {
			t.Fatal(err)
		}
		const pos = 1000
		want, p := noiseIn(t, b, 0, 500_000), newPipeline(t, b)
		f, err := os.OpenFile(filepath.Join(dir, "orders-0", "00000000000000000000.log"), os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		for _, settled := range []bool{false, true} {
			if settled {
				checkpointed(t, b, 0)
			}
			req := fetchOrders(1, 0)
			p.post(req)
			arrived := newUnread(socketOf(p.Conn))
			until(t, "the byte has arrived", func() bool { return arrived.atLeast() > 2*pos })
			_, changeErr := f.WriteAt([]byte{0}, pos)
			got := responseTo[*kmsg.FetchResponse](p, req).Topics[0].Partitions[0].RecordBatches
			if _, err := f.WriteAt(want[pos:pos+1], pos); errors.Join(changeErr, err) != nil {
				t.Fatal(changeErr, err)
			}
			if len(got) != len(want) || (got[pos] == 0) != settled {
				t.Errorf("below the point: %t; got %d bytes, unchanged: %t", settled, len(got), bytes.Equal(got, want))
			}
		}
	})
}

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

// servingTLS starts a broker with TLS, whose segments are in a directory on the disk.
func servingTLS(t *testing.T, dir string) *Broker {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificate(cryptorand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}}
	return serving(t, dir, oncelog.Options{Durability: oncelog.DurabilityOS, Direct: true}, Options{Listeners: []Listener{{TLS: config}}})
}

// askOverTLS asks for up to 15 MiB of the first partition, on a new connection.
func askOverTLS(t *testing.T, b *Broker) *pipeline {
	p := newPipeline(t, b)
	p.Conn = tls.Client(p.Conn, &tls.Config{InsecureSkipVerify: true})
	req := fetchOne(0, 0)
	req.MaxBytes = 50 << 20
	req.Topics[0].Partitions[0].PartitionMaxBytes = 15 << 20
	p.post(req)
	return p
}

func TestFetch_MappedOverTLSEndsBeforeDamage(t *testing.T) {
	dir := t.TempDir()
	b := servingTLS(t, dir)
	intact := append(noiseIn(t, b, 0, 300_000), noiseIn(t, b, 0, 300_000)...)
	all := append(bytes.Clone(intact), noiseIn(t, b, 0, 400_000)...)
	raw, isCut := askOverTLS(t, b).capture()
	if mapped := b.Store().Metrics().MappedBytes; isCut || !bytes.HasSuffix(raw, all) || mapped == 0 {
		t.Errorf("got %d bytes for %d, with %d mapped", len(raw), len(all), mapped)
	}
	flipIn(t, dir, 0, len(all)-100, 1)
	raw, _ = askOverTLS(t, b).capture()
	if !bytes.Contains(raw, intact[:300_000]) || bytes.Contains(raw, all[len(intact):][:1000]) {
		t.Errorf("got %d bytes, and %d are intact", len(raw), len(intact))
	}
}

// The client reads nothing at first, so the broker waits in the middle of the response.
func TestFetch_MappedOverTLSIsChargedAndSurvivesACut(t *testing.T) {
	dir := t.TempDir()
	b := servingTLS(t, dir)
	for range 28 {
		noiseIn(t, b, 0, 500_000)
	}
	p := askOverTLS(t, b)
	until(t, "both buffers are charged", func() bool { return b.account.Used() >= copyStepBytes+tlsBufferBytes })
	if err := os.Truncate(filepath.Join(dir, "orders-0", "00000000000000000000.log"), 0); err != nil {
		t.Fatal(err)
	}
	if raw, isCut := p.capture(); !isCut {
		t.Errorf("all %d bytes have arrived from an empty file", len(raw))
	}
	until(t, "the buffers are given back", func() bool { return b.account.Used() < copyStepBytes })
}

func TestFetch_MappedOverTLSWithoutSpareMemory(t *testing.T) {
	b := servingTLS(t, t.TempDir())
	all := noiseIn(t, b, 0, 900_000)
	hog := b.account.Claim(0)
	defer hog.Close()
	if !hog.TryTake(b.account.Room() - copyStepBytes/2) {
		t.Fatal("the memory is in use")
	}
	if raw, isCut := askOverTLS(t, b).capture(); isCut || !bytes.HasSuffix(raw, all) {
		t.Errorf("got %d bytes for %d", len(raw), len(all))
	}
}

// A bit flips in a batch that was sent before: one that is copied, one that is mapped, and one that
// goes from its file to the socket. A cluster answers with a code after which clients try again.
func TestFetch_DamagedBatchIsNotSent(t *testing.T) {
	sample.Slow(t)
	aloneAndInCluster(t, func(t *testing.T, b *Broker, dir string) {
		sizes := []int{100, 100_000, 2 * sendFileMin}
		if err := b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: len(sizes)}); err != nil {
			t.Fatal(err)
		}
		p, req := newPipeline(t, b), fetchOrders(len(sizes), 0)
		var stored [][]byte
		for i, size := range sizes {
			stored = append(stored, noiseIn(t, b, i, size))
			req.Topics[0].Partitions[i].PartitionMaxBytes = int32(len(stored[i]))
			checkpointed(t, b, i)
		}
		for i, got := range roundTrip[*kmsg.FetchResponse](p, req).Topics[0].Partitions {
			if !bytes.Equal(got.RecordBatches, stored[i]) {
				t.Fatalf("partition %d has other records", i)
			}
			f, err := os.OpenFile(filepath.Join(dir, fmt.Sprint("orders-", i), "00000000000000000000.log"), os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			_, err = f.WriteAt([]byte{stored[i][90] ^ 1}, 90)
			if err := errors.Join(err, f.Close()); err != nil {
				t.Fatal(err)
			}
		}
		want := errorcode.CorruptMessage
		if b.cluster != nil {
			want = errorcode.StorageError
		}
		for i, got := range roundTrip[*kmsg.FetchResponse](p, req).Topics[0].Partitions {
			if got.ErrorCode != want || len(got.RecordBatches) > 0 {
				t.Errorf("partition %d has %d bytes and code %d, want none and %d", i, len(got.RecordBatches), got.ErrorCode, want)
			}
		}
	})
}

// flipIn changes bits of a byte in the first segment of a partition of "orders".
func flipIn(t *testing.T, dir string, partition, pos int, bits byte) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(dir, fmt.Sprint("orders-", partition), "00000000000000000000.log"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	var one [1]byte
	_, readErr := f.ReadAt(one[:], int64(pos))
	_, err = f.WriteAt([]byte{one[0] ^ bits}, int64(pos))
	if err := errors.Join(readErr, err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// capture returns the bytes of the next frame that arrive, and whether the connection has ended before all did.
func (p *pipeline) capture() (raw []byte, isCut bool) {
	p.t.Helper()
	var size [4]byte
	if _, err := io.ReadFull(p, size[:]); err != nil {
		p.t.Fatal(err)
	}
	raw = make([]byte, binary.BigEndian.Uint32(size[:]))
	n, err := io.ReadFull(p, raw)
	if err != nil && err != io.ErrUnexpectedEOF {
		p.t.Fatal(err)
	}
	return raw[:n], err != nil
}

// fetchOne returns a request for one partition of "orders". In its version, the response ends with the records.
func fetchOne(partition int, offset int64) *kmsg.FetchRequest {
	req := fetchOrders(1, 0)
	req.Version, req.IsolationLevel = 11, 1
	req.Topics[0].Partitions[0].Partition = int32(partition)
	req.Topics[0].Partitions[0].FetchOffset = offset
	return req
}

// The last batch of a large response is damaged. No byte of it reaches the connection, and the client loses at most
// one connection on its way to the error code.
func TestFetch_DamageInALargeResponse(t *testing.T) {
	fields := []struct {
		name  string
		pos   int
		bits  byte
		isCut bool // only the checksum shows the damage
	}{
		{"base offset", 7, 1, false}, {"length", 11, 1, true}, {"leader epoch", 15, 2, false}, {"magic", 16, 1, false},
		{"checksum", 17, 1, true}, {"attributes", 22, 0x20, true}, {"last offset delta", 23, 0x80, false},
		{"timestamp", 30, 1, true}, {"producer id", 50, 1, true}, {"sequence", 56, 1, true},
		{"number of records", 60, 1, false}, {"value", 1000, 1, true},
	}
	isDamage := func(code int16) bool { return code == errorcode.CorruptMessage || code == errorcode.StorageError }
	for way, interval := range map[string]time.Duration{"mapping": time.Hour, "file": 10 * time.Millisecond} {
		t.Run(way, func(t *testing.T) {
			if way == "file" {
				sample.Slow(t)
			}
			var lines logLines
			dir := t.TempDir()
			so := oncelog.Options{Durability: oncelog.DurabilityOS, Direct: true, CheckpointInterval: interval, Logger: lines.logger()}
			b, err := Start(dir, Options{Store: so})
			if err != nil {
				t.Fatal(err)
			}
			closeAtCleanup(t, b)
			if err := b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: len(fields)}); err != nil {
				t.Fatal(err)
			}
			for i, field := range fields {
				intact := noiseIn(t, b, i, verifyFirstBytes)
				damaged := noiseIn(t, b, i, sendFileMin)
				if way == "file" {
					awaitCheckpoint(t, b, i, 1)
				}
				bits := field.bits
				if field.name == "length" { // A longer batch would not fit into the file.
					length := len(damaged) - batch.OverheadSize
					bits = byte(length & -length)
				}
				flipIn(t, dir, i, len(intact)+field.pos, bits)

				p := newPipeline(t, b)
				p.post(fetchOne(i, 0), fetchOne(i, 0)) // The second response must not fill the rest of the first.
				raw, isCut := p.capture()
				if !bytes.HasSuffix(raw, intact) || len(raw) > len(intact)+100 || isCut != field.isCut {
					t.Errorf("%s: %d bytes have arrived for %d intact ones, and the connection has ended: %t", field.name, len(raw), len(intact), isCut)
				}
				reason := fmt.Sprintf("damaged batch, and the client can fetch again: verify offset 1 of partition orders-%d:", i)
				if text := lines.take(); strings.Contains(text, reason) != isCut {
					t.Errorf("%s: the connection has ended: %t, but the log is:\n%s", field.name, isCut, text)
				}

				p = newPipeline(t, b)
				if got := roundTrip[*kmsg.FetchResponse](p, fetchOne(i, 0)).Topics[0].Partitions[0]; !bytes.Equal(got.RecordBatches, intact) {
					t.Errorf("%s: the next fetch has %d bytes, want %d", field.name, len(got.RecordBatches), len(intact))
				}
				if got := roundTrip[*kmsg.FetchResponse](p, fetchOne(i, 1)).Topics[0].Partitions[0]; !isDamage(got.ErrorCode) {
					t.Errorf("%s: a fetch of the damaged batch has the code %d", field.name, got.ErrorCode)
				}
			}
		})
	}
}

// Two partitions of one response are damaged. That costs one connection, and is reported although the client does not
// ask for the damaged batches.
func TestFetch_DamageInSeveralPartitions(t *testing.T) {
	sample.Slow(t)
	aloneAndInCluster(t, func(t *testing.T, b *Broker, dir string) {
		const partitions = 3
		if err := b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: partitions}); err != nil {
			t.Fatal(err)
		}
		var want [partitions][]byte
		for i := range want {
			want[i] = noiseIn(t, b, i, 400_000)
			second := noiseIn(t, b, i, 400_000)
			noiseIn(t, b, i, checkpointBytes)
			awaitCheckpoint(t, b, i, 2)
			if i == 1 {
				want[i] = append(want[i], second...)
			} else {
				flipIn(t, dir, i, len(want[i])+1000, 1)
			}
		}
		p, req := newPipeline(t, b), fetchOrders(partitions, 0)
		p.post(req)
		if raw, isCut := p.capture(); !isCut || !bytes.HasSuffix(raw, want[0]) {
			t.Fatalf("%d bytes have arrived, and the connection has ended: %t", len(raw), isCut)
		}
		until(t, "both partitions count as damaged", func() bool {
			if b.cluster != nil {
				return b.Node().Status().Members[0].Damaged == 2
			}
			return b.Store().Metrics().Damaged == 2
		})
		for i, got := range roundTrip[*kmsg.FetchResponse](newPipeline(t, b), req).Topics[0].Partitions {
			if !bytes.Equal(got.RecordBatches, want[i]) {
				t.Errorf("partition %d has %d bytes and the code %d, want %d bytes", i, len(got.RecordBatches), got.ErrorCode, len(want[i]))
			}
		}
	})
}

// clusterOfOne starts the only node of a cluster on the disk, and waits until it leads.
func clusterOfOne(t *testing.T, o Options) (b *Broker, dir string) {
	t.Helper()
	dir = t.TempDir() // first, so that it is removed after the node has stopped
	k := emptyBed(t, Options{})
	life := &portLife{port: k.ports[1], closed: make(chan struct{})}
	o.Cluster = &cluster.Options{Node: 1, Peers: map[int32]string{1: k.peers[1]}, Listener: life}
	b, err := Start(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	k.running[1] = b
	k.leader()
	return b, dir
}

// TestFetch_MemberIsOpenedAgainUnderAResponse closes the store of a node, and does to its segment
// what the next opening does after a failed commit. The client reads while the bytes are missing.
func TestFetch_MemberIsOpenedAgainUnderAResponse(t *testing.T) {
	sample.Slow(t)
	b, dir := clusterOfOne(t, Options{})
	store, tp, one := b.Store(), oncelog.TopicPartition{Topic: "orders"}, zeros(t, batch.Plain, 500_000)
	err := store.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{})
	for i := 0; i < 30 && err == nil; i++ {
		_, err = store.Append(t.Context(), tp, one, oncelog.AppendOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "orders-0", "00000000000000000000.log")
	var content []byte
	// The end of the last batch may stay in the write buffer, but it has only zeros, as the file has there.
	until(t, "all batches are written back", func() bool {
		if content, err = os.ReadFile(path); err != nil {
			t.Fatal(err)
		}
		for i := range 30 {
			if end := (i + 1) * len(one); len(content) < end || batch.Batch(content[end-len(one):end]).CheckCRC() != nil {
				return false
			}
		}
		return true
	})
	if got := fetchedOrders(newPipeline(t, b)).RecordBatches; len(got) == 0 || !bytes.HasPrefix(content, got) {
		t.Fatalf("a usual fetch has %d bytes", len(got))
	}
	held, err := store.Fetch(t.Context(), []oncelog.FetchRequest{{TopicPartition: tp}}, oncelog.FetchOptions{InPlace: true})
	if err != nil {
		t.Fatal(err)
	}
	defer held[0].Close()
	p, req := stalledFetch(t, b)
	if err := b.Node().Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	if err := held[0].View(func() error { return nil }); !errors.Is(err, oncelog.ErrFault) {
		t.Errorf("a result outlives its store: %v", err)
	}
	if err := errors.Join(os.Truncate(path, 0), os.Truncate(path, int64(len(content)))); err != nil {
		t.Fatal(err)
	}
	if resp, err := p.receive(req); isTimeout(err) {
		t.Error(err)
	} else if err == nil && !bytes.HasPrefix(content, resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches) {
		t.Error("the client has got other bytes than were read")
	}
}
