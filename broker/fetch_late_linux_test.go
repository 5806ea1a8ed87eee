package broker

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/test/sample"
)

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
