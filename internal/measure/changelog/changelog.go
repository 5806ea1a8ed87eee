// Package changelog generates the input with which compaction is measured and compared with
// Kafka: updates and tombstones of a set of keys, from a plain, an idempotent and three
// transactional producers, whose transactions overlap and sometimes abort. The same Spec gives
// the same bytes.
package changelog

import (
	"encoding/binary"
	"iter"
	"math/rand/v2"

	"github.com/oncelog/oncelog/batch"
)

// Spec describes a changelog.
type Spec struct {
	Keys            int           // at least 1; the first records have each key once
	ValueBytes      int           // of a record that is no tombstone
	RecordsPerBatch int           // at least 1
	Codecs          []batch.Codec // the batches have them in turn; nil: no compression
	Seed            uint64
}

// The mix of a changelog.
const (
	tombstonePercent = 5 // of the records; one more has an empty value
	headerPercent    = 5
	abortOneIn       = 10 // transactions
	txnBatchesMax    = 8
	ageMax           = 100 // of a record, ms
)

// origin is the header that some records have.
var origin = [...]batch.RecordHeader{{Key: "origin", Value: []byte("import")}}

// FirstProducer is the lowest producer id. No coordinator gives out one that is so high.
const FirstProducer = 1 << 50

// KeyBytes is the size of a key.
const KeyBytes = 16

// Generator generates a changelog in parts. It is not safe for concurrent use.
type Generator struct {
	spec    Spec
	rng     *rand.Rand
	text    []byte // values are pieces of it
	writers []writer
	builder batch.Builder
	buffer  []byte

	offset           int64 // of the next batch
	records, batches int
	seen             []bool // by key: it has a record that is not aborted
	newest           int
}

// writer is a producer of the changelog.
type writer struct {
	options batch.BuilderOptions
	left    int  // batches until its transaction ends; 0: none is ongoing
	abort   bool // its ongoing transaction will be aborted
}

// New returns a generator whose first batch has offset 0.
func New(s Spec) *Generator {
	g := &Generator{spec: s, rng: rand.New(rand.NewPCG(s.Seed, 1)), seen: make([]bool, s.Keys)}
	g.text = text(g.rng, textBytes+s.ValueBytes)
	g.writers = []writer{{options: batch.Plain}}
	for i := range int64(4) {
		g.writers = append(g.writers, writer{options: batch.BuilderOptions{Producer: batch.Producer{ID: FirstProducer + i}, Transactional: i > 0}})
	}
	return g
}

// textBytes is so much that the values of a batch rarely overlap.
const textBytes = 1 << 20

// text returns fields with random digits, which lz4 compresses to about half.
func text(rng *rand.Rand, size int) []byte {
	names := [...]string{`"account":"`, `"balance":"`, `"currency":"EUR","region":"`, `"status":"active","updated":"`}
	var t []byte
	for len(t) < size {
		t = append(t, names[rng.IntN(len(names))]...)
		for range 6 {
			t = append(t, byte('0'+rng.IntN(10)))
		}
		t = append(t, '"', ',')
	}
	return t
}

// Newest returns how many keys have a record that is not aborted: the number of records that one
// compaction of all parts so far leaves, tombstones included.
func (g *Generator) Newest() int { return g.newest }

// Part generates the next records, and the markers that end all transactions. The batches have
// their offsets, leader epoch 0, and timestamps up to now (ms). A batch is valid until the next one.
func (g *Generator) Part(records int, now int64) iter.Seq2[batch.Batch, error] {
	return func(yield func(batch.Batch, error) bool) {
		for end := g.records + records; g.records < end; {
			w := &g.writers[g.rng.IntN(len(g.writers))]
			if w.options.Transactional && w.left == 0 {
				w.left, w.abort = 1+g.rng.IntN(txnBatchesMax), g.rng.IntN(abortOneIn) == 0
			}
			if b, err := g.data(w, min(g.spec.RecordsPerBatch, end-g.records), now); !yield(b, err) || err != nil {
				return
			}
			if w.left == 1 && !yield(g.marker(w, now), nil) {
				return
			}
			w.left = max(w.left-1, 0)
		}
		for i := range g.writers {
			if w := &g.writers[i]; w.left > 0 && !yield(g.marker(w, now), nil) {
				return
			}
		}
	}
}

// data returns the next batch of a producer, with n records.
func (g *Generator) data(w *writer, n int, now int64) (batch.Batch, error) {
	o := w.options
	if codecs := g.spec.Codecs; len(codecs) > 0 {
		o.Codec = codecs[g.batches%len(codecs)]
	}
	g.builder.Reset(g.buffer[:0], o)
	var key [KeyBytes]byte
	for range n {
		k := g.records
		if k >= g.spec.Keys {
			k = g.rng.IntN(g.spec.Keys)
		}
		if !w.abort && !g.seen[k] {
			g.seen[k] = true
			g.newest++
		}
		binary.BigEndian.PutUint64(key[copy(key[:], "account-"):], uint64(k))
		value, headers := g.text[g.rng.IntN(textBytes):][:g.spec.ValueBytes], origin[:0]
		switch percent := g.rng.IntN(100); {
		case percent < tombstonePercent:
			value = nil
		case percent == tombstonePercent:
			value = value[:0]
		case percent >= 100-headerPercent:
			headers = origin[:]
		}
		g.builder.Add(now-g.rng.Int64N(ageMax), key[:], value, headers...)
		g.records++
	}
	var err error
	if g.buffer, err = g.builder.Finish(); err != nil {
		return nil, err
	}
	if o.Producer != batch.NoProducer {
		w.options.BaseSequence = batch.AddSequence(o.BaseSequence, int32(n))
	}
	g.batches++
	return g.stamped(), nil
}

// marker ends the transaction of a producer. The last producer gets a new epoch with each marker,
// as with version 2 of transactions.
func (g *Generator) marker(w *writer, now int64) batch.Batch {
	o := &w.options
	if w == &g.writers[len(g.writers)-1] && o.Producer.Epoch < epochMax {
		o.Producer.Epoch++
		o.BaseSequence = 0
	}
	g.buffer = batch.AppendMarker(g.buffer[:0], batch.Marker{Producer: o.Producer, Commit: !w.abort, Timestamp: now})
	w.left, w.abort = 0, false
	return g.stamped()
}

// epochMax is the last epoch that a coordinator gives out.
const epochMax = 1<<15 - 2

func (g *Generator) stamped() batch.Batch {
	b := batch.Batch(g.buffer)
	b.Stamp(g.offset, 0)
	g.offset = b.NextOffset()
	return b
}
