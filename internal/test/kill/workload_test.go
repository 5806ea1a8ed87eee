package kill

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// topicPlan is a topic of every life.
type topicPlan struct {
	name       string
	partitions int32
	level      oncelog.Durability
	kept       bool // has retention by size and deletions of records; the others keep all records
}

var topicPlans = []topicPlan{
	{"fsync", 6, oncelog.DurabilityFsync, false},
	{"os", 6, oncelog.DurabilityOS, false},
	{"fsync-trimmed", 3, oncelog.DurabilityFsync, true},
	{"os-trimmed", 3, oncelog.DurabilityOS, true},
}

// place is a partition. The test identifies it by its index in places.
type place struct {
	oncelog.TopicPartition
	topic *topicPlan
}

// places lists all partitions.
var places = func() (all []place) {
	for i := range topicPlans {
		t := &topicPlans[i]
		for n := range t.partitions {
			all = append(all, place{oncelog.TopicPartition{Topic: t.name, Index: n}, t})
		}
	}
	return all
}()

// workload has the topics and writers of a life.
type workload struct {
	seed         uint64
	segmentBytes int64
	writers      []writer
}

// writer is one goroutine of the child. It sends its batches to the partitions of its
// route in turn, and has a separate sequence in each. The seed, the writer and n
// determine the content of the n-th batch.
type writer struct {
	id      int
	route   []int // indexes of places
	records int   // of a batch
	large   int   // one in this many batches is large; 0: none
	codec   batch.Codec
	burst   int  // number of batches that are appended before it waits for all of them; 0: every append waits
	fsync   bool // requests level fsync for each append
	pause   int  // longest pause between two batches, µs
	// restless keeps the burst from ending before afterHang, so that the writer is not waiting then.
	restless bool
	bulk     bool // its batches have bulkBatchBytes
}

const (
	firstProducerID = 1 << 48
	// firstTimestamp is in the past. Each batch is 1 ms later than the one before.
	firstTimestamp = 1_700_000_000_000
	// keptSegments is the size that retention keeps, in segments.
	keptSegments = 3
)

// newWorkload returns a random workload.
func newWorkload(seed uint64) *workload {
	random := rand.New(rand.NewPCG(seed, 1))
	s := &workload{seed: seed, segmentBytes: []int64{64 << 10, 256 << 10, 2 << 20}[seed%3]}
	some := func(n int, topics ...string) (route []int) {
		var all []int
		for i, p := range places {
			for _, t := range topics {
				if p.Topic == t {
					all = append(all, i)
				}
			}
		}
		random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		return all[:n]
	}
	add := func(n int, w func() writer) {
		for range n {
			w := w()
			w.id, w.records = len(s.writers), 1+random.IntN(4)
			if random.IntN(6) == 0 {
				w.codec = batch.CodecSnappy
			}
			s.writers = append(s.writers, w)
		}
	}
	add(10, func() writer { return writer{route: some(1, "fsync")} })
	add(2, func() writer { return writer{route: some(1, "fsync"), large: 4} })
	add(3, func() writer { return writer{route: some(1, "fsync-trimmed"), burst: random.IntN(8)} })
	add(6, func() writer {
		return writer{route: some(2+random.IntN(7), "fsync", "fsync-trimmed"), burst: 1 << (2 + random.IntN(5)), large: 100 * random.IntN(2)}
	})
	add(6, func() writer { return writer{route: some(1, "os"), pause: 1 + random.IntN(2000)} })
	add(1, func() writer { return writer{route: some(1, "os"), large: 4, pause: 2000} })
	add(3, func() writer { return writer{route: some(1, "os-trimmed"), pause: 1 + random.IntN(1000)} })
	add(3, func() writer { return writer{route: some(4, "os", "os-trimmed"), burst: 16, pause: 500} })
	add(3, func() writer { return writer{route: some(2, "os"), fsync: true} })
	add(3, func() writer { return writer{route: some(5, "fsync", "os", "fsync-trimmed")} })
	add(1, func() writer { return writer{route: some(1, "fsync"), burst: 4, pause: 5000, restless: true} })
	return s
}

// hasLarge reports whether segments have room for batches above largeBytes.
func (s *workload) hasLarge() bool { return s.segmentBytes > 1<<20 }

// config returns the configuration of a topic.
func (s *workload) config(t *topicPlan) oncelog.TopicConfig {
	c := oncelog.TopicConfig{Partitions: int(t.partitions), Durability: t.level, SegmentBytes: s.segmentBytes}
	if t.kept {
		c.Cleanup, c.RetentionBytes = oncelog.CleanupDelete, keptSegments*s.segmentBytes
	}
	return c
}

// at returns the place of the n-th batch.
func (w *writer) at(n int) int { return w.route[n%len(w.route)] }

// find returns the writer and the number of a batch, from its header.
func (s *workload) find(at int, b batch.Batch) (id, n int, err error) {
	id = int(b.ProducerID() - firstProducerID)
	if b.ProducerID() < firstProducerID || id >= len(s.writers) {
		return 0, 0, fmt.Errorf("a batch of the unknown producer %d", b.ProducerID())
	}
	w := &s.writers[id]
	turn := -1
	for i, p := range w.route {
		if p == at {
			turn = i
		}
	}
	sequence := int(b.BaseSequence())
	if turn < 0 || sequence < 0 || sequence%w.records != 0 {
		return 0, 0, fmt.Errorf("a batch of writer %d with sequence %d, which it never sent here", id, sequence)
	}
	return id, sequence/w.records*len(w.route) + turn, nil
}

// build appends the n-th batch of a writer to dst.
func (s *workload) build(b *batch.Builder, dst []byte, w *writer, n int) (batch.Batch, error) {
	random := rand.New(rand.NewPCG(s.seed, uint64(w.id)<<32|uint64(n)))
	b.Reset(dst, batch.BuilderOptions{
		Producer:     batch.Producer{ID: firstProducerID + int64(w.id)},
		BaseSequence: int32(n / len(w.route) * w.records), LeaderEpoch: batch.None, Codec: w.codec,
	})
	size := w.size(random, n, s)
	for i := range w.records {
		key := fmt.Appendf(nil, "%d-%d-%d", w.id, n, i)
		value := make([]byte, 0, size/w.records+8)
		for len(value) < size/w.records {
			value = binary.LittleEndian.AppendUint64(value, random.Uint64())
		}
		b.Add(firstTimestamp+int64(n), key, value)
	}
	return b.Finish()
}

// size returns a random size for the values of a batch. Most are small, some do not fit
// in a small journal, and some writers have batches that fit in none.
func (w *writer) size(random *rand.Rand, n int, s *workload) int {
	switch segmentBytes := int(s.segmentBytes); {
	case w.bulk:
		return bulkBatchBytes
	case w.large > 0 && n%w.large == w.large-1 && s.hasLarge():
		return 24<<10 + random.IntN(996<<10)
	case w.large > 0 && n%w.large == w.large-1:
		return segmentBytes/4 + random.IntN(segmentBytes/2)
	case random.IntN(20) == 0:
		return random.IntN(24 << 10)
	}
	return random.IntN(1500)
}
