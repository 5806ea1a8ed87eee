//go:build differential

package differential

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/cleanmodel"
	"github.com/oncelog/oncelog/internal/test/plant"
)

// The shape of a history. Producer 0 has no id, the next ones are idempotent, and the others have transactions.
const (
	historyProducers    = 6
	firstTransactional  = 3
	historyMoves        = 120
	historySegmentBytes = 1 << 20
	// fillerBytes is more than half a segment. Each segment begins with a filler, so the next one ends it.
	fillerBytes = 600_000
	// plantedHistories is the number of histories in which a seeded bug of the cleaner must be found.
	plantedHistories = 40
)

// eagerCleaner makes both brokers clean as soon as they may.
var eagerCleaner = []string{"log.cleaner.backoff.ms=10"}

// history gives the same random writes to a compacted topic of both brokers, and waits for each pass
// of their cleaners.
type history struct {
	random      *rand.Rand
	kafka, ours *side
	keys        int
	// aligned is set if only a transaction that begins a segment outlasts that segment. Otherwise oncelog
	// cleans farther than Kafka: see broker/differences.md.
	aligned bool

	sequences [historyProducers]int32
	ongoing   map[int]int64 // the first offset of each ongoing transaction, by producer
	bases     []int64       // of the segments
	counts    *cleanerCounts
}

// cleanerCounts shows what the histories have covered.
type cleanerCounts struct{ Histories, Passes, ComparedPasses, WithOngoingTransaction, FartherThanKafka int }

func (h *history) sides() []*side { return []*side{h.kafka, h.ours} }

func (h *history) err() error { return errors.Join(h.kafka.err, h.ours.err) }

func (h *history) play() error {
	for _, s := range h.sides() {
		s.create()
	}
	h.write(0, true)
	for i := 0; i < historyMoves && h.err() == nil; i++ {
		producer := h.random.IntN(historyProducers)
		switch _, ongoing := h.ongoing[producer]; {
		case h.random.IntN(10) == 0:
			for _, p := range slices.Sorted(maps.Keys(h.ongoing)) {
				if h.aligned && !slices.Contains(h.bases, h.ongoing[p]) {
					h.end(p)
				}
			}
			h.withPasses(func() { h.write(producer, true) })
		case ongoing && h.random.IntN(2) == 0:
			h.end(producer)
		default:
			h.write(producer, false)
		}
	}
	h.counts.Histories++
	return h.err()
}

// write appends a batch, which begins a segment if it has a filler.
func (h *history) write(producer int, filler bool) {
	_, ongoing := h.ongoing[producer]
	begins := producer >= firstTransactional && !ongoing
	if begins {
		h.ongoing[producer] = h.ours.next()
	}
	o := batch.Plain
	if filler {
		h.bases = append(h.bases, h.ours.next())
	} else {
		o.Codec = batch.Codec(h.random.IntN(int(batch.CodecZstd) + 1))
	}
	if producer > 0 {
		o.BaseSequence, o.Transactional = h.sequences[producer], producer >= firstTransactional
	}
	seed, now, records := h.random.Uint64(), time.Now().UnixMilli(), 1+h.random.IntN(4)
	h.sequences[producer] += int32(records)
	for _, s := range h.sides() {
		var builder batch.Builder
		o.Producer = s.producers[producer]
		builder.Reset(nil, o)
		for i, random := 0, rand.New(rand.NewPCG(seed, 0)); i < records; i++ {
			key, value := fmt.Append(nil, "key", random.IntN(h.keys)), fmt.Append(nil, random.Int())
			if filler && i == 0 {
				key, value = []byte("filler"), make([]byte, fillerBytes)
			} else if random.IntN(4) == 0 {
				value = nil
			}
			builder.Add(now-1000-random.Int64N(1000), key, value, batch.RecordHeader{Key: strconv.Itoa(i)})
		}
		b, err := builder.Finish()
		if err != nil {
			s.failf("build a batch: %w", err)
		}
		if begins {
			s.begin(producer)
		}
		s.produce(producer, b)
	}
}

func (h *history) end(producer int) {
	commit := h.random.IntN(3) > 0
	h.withPasses(func() {
		delete(h.ongoing, producer)
		for _, s := range h.sides() {
			s.end(producer, commit)
		}
	})
}

// limits returns the last stable offset, and the offsets up to which the two brokers clean.
func (h *history) limits() (stable, kafka, ours int64) {
	stable = slices.Min(append(slices.Collect(maps.Values(h.ongoing)), h.ours.next()))
	ours = min(stable, h.bases[len(h.bases)-1])
	i, _ := slices.BinarySearch(h.bases, ours+1)
	return stable, h.bases[i-1], ours
}

// withPasses makes a move that may let the cleaners go on, and checks what they leave.
func (h *history) withPasses(move func()) {
	_, kafkaBefore, oursBefore := h.limits()
	time.Sleep(3 * time.Millisecond) // the shorter of the two retentions passes
	begin := time.Now()
	move()
	stable, kafkaLimit, oursLimit := h.limits()
	if oursLimit == oursBefore || h.err() != nil {
		return
	}
	got := h.ours.awaitPass(oursLimit, begin)
	h.ours.checkConsumer(got, stable)
	if h.counts.Passes++; len(h.ongoing) > 0 {
		h.counts.WithOngoingTransaction++
	}
	if oursLimit > kafkaLimit {
		h.counts.FartherThanKafka++
	}
	if kafkaLimit == kafkaBefore {
		return
	}
	want := h.kafka.awaitPass(kafkaLimit, begin)
	h.kafka.checkConsumer(want, stable)
	// A cleaner that has made other passes has given other batches a horizon, and has removed other
	// tombstones if they expire at once.
	var err error
	switch {
	case h.err() != nil:
		return
	case h.aligned:
		// oncelog may keep one more header for each segment and for each producer that has an id.
		err = cleanmodel.Same(h.ours.anonymous(got), h.kafka.anonymous(want), len(h.bases)+historyProducers-1)
	case oursLimit > kafkaLimit || h.ours.retention == 1:
		return
	case !slices.Equal(dataRecords(got), dataRecords(want)):
		err = errors.New("it has other records")
	}
	if h.counts.ComparedPasses++; err != nil {
		h.ours.failf("after the pass below offset %d the log differs from Kafka's: %w", oursLimit, err)
	}
}

func dataRecords(batches []*cleanmodel.Batch) (records []cleanmodel.Record) {
	for _, b := range batches {
		if !b.IsControl() {
			records = append(records, b.Records...)
		}
	}
	return records
}

// playHistory plays the history of a seed on a new topic.
func playHistory(k *kafka, ours *serve, seed uint64, counts *cleanerCounts) error {
	random := rand.New(rand.NewPCG(seed, 0))
	h := &history{random: random, keys: 3 << random.IntN(4), aligned: seed%2 == 0, ongoing: map[int]int64{}, counts: counts}
	topic, retention := fmt.Sprintf("history-%d-%d", seed, time.Now().UnixNano()), []int64{1, 86_400_000}[seed/2%2]
	kafkaConn, err := k.Dial(false)
	if err != nil {
		return err
	}
	defer kafkaConn.Close()
	ourConn, err := ours.Dial(false)
	if err != nil {
		return err
	}
	defer ourConn.Close()
	h.kafka = &side{name: "Kafka", data: filepath.Join(k.dir, "data"), topic: topic, conn: kafkaConn, retention: retention}
	h.ours = &side{name: "oncelog", data: filepath.Join(ours.dir, "data"), topic: topic, conn: ourConn, retention: retention}
	return h.play()
}

// startCleaning starts oncelog serve with an eager cleaner, and with a seeded bug or none.
func startCleaning(t *testing.T, binary, bug string) *serve {
	ours := &serve{addresses: ourPorts, binary: binary, dir: t.TempDir(), bug: bug, more: eagerCleaner}
	if err := ours.start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := ours.stop(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
	})
	return ours
}

// TestCleaners compares the two cleaners on random histories with ongoing transactions. It has a Kafka
// of its own, because the other one must not clean.
func TestCleaners(t *testing.T) {
	k := &kafka{addresses: addresses{open: cleanerPorts[0]}, controller: cleanerPorts[1], dir: t.TempDir()}
	defer func() {
		if err := k.script("kill"); err != nil {
			t.Error(err)
		}
	}()
	if err := k.script("start", slices.Concat([]string{strconv.Itoa(k.open), strconv.Itoa(k.controller)}, eagerCleaner)...); err != nil {
		t.Fatal(err)
	}
	t.Run("histories", func(t *testing.T) { compareCleaners(t, k) })
	if *durationFlag == 0 || t.Failed() {
		return
	}
	binary := buildWithBugs(t)
	for _, bug := range []plant.Bug{plant.AbortedSupersedes, plant.TombstoneEarly, plant.MarkerBeforeData, plant.LastBatchDropped} {
		t.Run("planted/"+string(bug), func(t *testing.T) {
			ours := startCleaning(t, binary, string(bug))
			for i := range uint64(plantedHistories) {
				if err := playHistory(k, ours, *seedFlag+i, new(cleanerCounts)); err != nil {
					if t.Logf("history %d: %v", i+1, err); !strings.HasPrefix(err.Error(), "oncelog: after the pass") {
						t.Error("that error is not due to the bug")
					}
					return
				}
			}
			t.Errorf("not found in %d histories", plantedHistories)
		})
	}
}

// compareCleaners plays histories for a third of the time of the run, and at least one of each kind.
func compareCleaners(t *testing.T, k *kafka) {
	const kinds = 4
	ours, counts := startCleaning(t, build(t), ""), new(cleanerCounts)
	for seed, end := *seedFlag, time.Now().Add(*durationFlag/3); counts.Histories < kinds || time.Now().Before(end); seed++ {
		if err := playHistory(k, ours, seed, counts); err != nil {
			t.Fatalf("SEED=%d: %v", seed, err)
		}
	}
	if t.Logf("%+v", *counts); counts.ComparedPasses == 0 || counts.WithOngoingTransaction == 0 {
		t.Error("the histories have not covered enough")
	}
}
