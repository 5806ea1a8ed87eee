package bench

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog/batch"
)

// source builds the batches that one writer appends to one partition. fill builds several
// at a time, and next returns one of them. A source is not safe for concurrent use.
type source struct {
	records   int
	least     int // batches of one fill
	value     []byte
	producers int64 // 0: no producer id; otherwise this many producers take turns
	firstID   int64
	repeat    bool // repeat the first batch of each producer
	// compressed is the batch of which all batches are copies; nil: they are built from value.
	compressed *compressedBatch
	// drafts is set if the sink encodes the records itself. The source then builds only the headers of its
	// batches, so that a round does not pay for encoding them twice. model is the one whole batch.
	drafts bool
	model  batch.Batch

	builder batch.Builder
	count   int64 // batches built since restart
	arena   []byte
	ends    []int // of the batches in arena
	taken   int
}

// valueOf returns random bytes, which no codec or file system can compress.
func valueOf(size int) []byte {
	value := make([]byte, size)
	random := rand.NewChaCha8([32]byte{1})
	_, _ = random.Read(value) // never fails
	return value
}

func newSource(c *Config, firstID int64) *source {
	s := &source{records: c.RecordsPerBatch, value: valueOf(c.RecordBytes), firstID: firstID, least: 1}
	if c.Call == CallAll {
		s.least = together
	}
	if c.Producer == Idempotent {
		s.producers = 1
	}
	return s
}

// restart begins with new producers, for a new store.
func (s *source) restart() {
	s.firstID += max(s.producers, 1)
	s.count, s.taken, s.ends = 0, 0, s.ends[:0]
}

// left returns the number of batches that next can return before another fill.
func (s *source) left() int { return len(s.ends) - s.taken }

// fill builds batches of about size bytes, at least one, unless some are left.
func (s *source) fill(size int64) error {
	if s.left() > 0 {
		return nil
	}
	s.arena, s.ends, s.taken = s.arena[:0], s.ends[:0], 0
	now := time.Now().UnixMilli()
	for len(s.ends) < s.least || s.filled() < size {
		if err := s.add(now); err != nil {
			return err
		}
	}
	return nil
}

// filled returns the bytes of the batches of the last fill, before compression.
func (s *source) filled() int64 {
	switch {
	case s.compressed != nil:
		return int64(len(s.ends)) * s.compressed.plainBytes
	case s.drafts:
		return int64(len(s.ends) * len(s.model))
	}
	return int64(len(s.arena))
}

// sizeOf returns the size of a batch that next has returned, with its records.
func (s *source) sizeOf(b batch.Batch) int64 {
	if s.drafts {
		return int64(len(s.model))
	}
	return int64(len(b))
}

// valueAt returns the value of record i of each batch.
func (s *source) valueAt(i int) []byte {
	if s.compressed != nil {
		return s.compressed.values[i]
	}
	return s.value
}

func (s *source) add(now int64) error {
	o := batch.Plain
	if s.producers > 0 {
		o.Producer = batch.Producer{ID: s.firstID + s.count%s.producers}
		turn := s.count / s.producers
		if s.repeat {
			turn = 0
		}
		o.BaseSequence = int32(turn * int64(s.records) & 0x7fffffff)
	}
	if s.model != nil {
		s.copyHeader(o, now)
	} else if err := s.build(o, now); err != nil {
		return err
	}
	if s.drafts && s.model == nil {
		s.model = bytes.Clone(s.arena)
	}
	s.ends = append(s.ends, len(s.arena))
	s.count++
	return nil
}

// copyHeader appends the header of the model to the arena, with the fields that a draft takes from it.
func (s *source) copyHeader(o batch.BuilderOptions, now int64) {
	start := len(s.arena)
	s.arena = append(s.arena, s.model[:batch.HeaderSize]...)
	setProducer(s.arena[start:], o.Producer, o.BaseSequence)
	binary.BigEndian.PutUint64(s.arena[start+posBaseTimestamp:], uint64(now))
}

// build appends a batch to the arena.
func (s *source) build(o batch.BuilderOptions, now int64) (err error) {
	if s.compressed != nil {
		s.arena = s.compressed.appendCopy(s.arena, o.Producer, o.BaseSequence)
		return nil
	}
	s.builder.Reset(s.arena, o)
	for range s.records {
		s.builder.Add(now, nil, s.value)
	}
	s.arena, err = s.builder.Finish()
	return err
}

// next returns the next batch, which is valid until fill. There must be one left.
func (s *source) next() batch.Batch {
	start := 0
	if s.taken > 0 {
		start = s.ends[s.taken-1]
	}
	end := s.ends[s.taken]
	s.taken++
	return batch.Batch(s.arena[start:end:end])
}
