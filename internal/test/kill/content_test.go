package kill

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// held is a batch that was read.
type held struct {
	writer, n  int
	base, next int64  // first offset, and the offset after the last
	sum        uint64 // checksum without the fields that the log sets
	size       int
}

// content is the content of a partition.
type content struct {
	missing         bool // the partition does not exist
	start, end      int64
	high, published int64 // high watermark and log end, when reading began
	batches         []held
}

// digest returns a hash of the content.
func (c *content) digest() uint64 {
	d := xxhash.New()
	var b []byte
	for _, h := range c.batches {
		b = binary.LittleEndian.AppendUint64(b[:0], uint64(h.base))
		b = binary.LittleEndian.AppendUint64(b, uint64(h.next))
		b = binary.LittleEndian.AppendUint64(b, h.sum)
		_, _ = d.Write(b) // never fails
	}
	return d.Sum64()
}

// The parts of a batch that a log changes: base offset and leader epoch.
const (
	afterBaseOffset = 8
	leaderEpochAt   = 12
	afterEpoch      = 16
)

// sumOf returns a hash of the parts of a batch that the log must not change.
func sumOf(b batch.Batch) uint64 {
	d := xxhash.New()
	_, _ = d.Write(b[afterBaseOffset:leaderEpochAt]) // never fails
	_, _ = d.Write(b[afterEpoch:])
	return d.Sum64()
}

// readAll reads all partitions completely.
func readAll(s *workload, store *oncelog.Store) ([]content, error) {
	all := make([]content, len(places))
	for i, p := range places {
		l, err := owner.Inside(store).Log(p.TopicPartition)
		if errors.Is(err, oncelog.ErrUnknownPartition) {
			all[i].missing = true
			continue
		}
		if err == nil {
			all[i], err = readLog(s, i, l)
		}
		if err != nil {
			return nil, fmt.Errorf("read %v: %w", p.TopicPartition, err)
		}
	}
	return all, nil
}

// beforeErasure returns the batch that was sent for one that lacks records. It returns an error unless
// only records below the log start are missing, and the others are unchanged.
func (s *workload) beforeErasure(b batch.Batch, writer, n int, start int64) (batch.Batch, error) {
	sent, err := s.build(new(batch.Builder), nil, &s.writers[writer], n)
	if err != nil {
		return nil, err
	}
	describe := func(b batch.Batch) (all []string, err error) {
		var records batch.Records
		defer records.Close()
		for records.Reset(b); records.Next(); {
			r := records.Record()
			all = append(all, fmt.Sprint(r.OffsetDelta, r.Timestamp, r.Key, xxhash.Sum64(r.Value)))
		}
		return all, records.Err()
	}
	want, sentErr := describe(sent)
	got, err := describe(b)
	if err = errors.Join(sentErr, err); err != nil {
		return nil, err
	}
	if erased := len(want) - len(got); erased < 0 || b.BaseOffset()+int64(erased) > start || !slices.Equal(got, want[erased:]) {
		return nil, fmt.Errorf("the batch has %d of %d records, and is not what was sent from the log start %d on", len(got), len(want), start)
	}
	return sent, nil
}

// readBytes is the approximate size of one read.
const readBytes = 4 << 20

// readLog reads one partition from its log start on; every other one in place.
func readLog(s *workload, at int, l *log.Log) (content, error) {
	bounds := l.Frontiers()
	c := content{start: bounds.LogStart, end: bounds.LogStart, high: bounds.HighWatermark, published: bounds.LogEnd}
	for {
		f, err := l.Read(c.end, log.ReadOptions{BytesMax: readBytes, InPlace: at%2 == 0})
		if errors.Is(err, log.ErrOffsetOutOfRange) && l.Frontiers().LogStart > c.end { // retention has overtaken the read
			return readLog(s, at, l)
		}
		if err != nil {
			return c, err
		}
		if f.Len() == 0 {
			f.Close()
			return c, nil
		}
		err = f.View(func() error {
			for b := range f.Batches() {
				writer, n, err := s.find(at, b)
				whole := b
				if err == nil && int64(b.RecordCount()) < b.NextOffset()-b.BaseOffset() {
					whole, err = s.beforeErasure(b, writer, n, c.start)
				}
				if err != nil {
					return fmt.Errorf("offset %d: %w", b.BaseOffset(), err)
				}
				c.batches = append(c.batches, held{writer, n, b.BaseOffset(), b.NextOffset(), sumOf(whole), len(whole)})
			}
			return nil
		})
		c.end = f.NextOffset()
		if f.Close(); err != nil {
			return c, err
		}
	}
}
