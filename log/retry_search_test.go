package log

import (
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

var retrier = batch.Producer{ID: 7}

// sendEach appends one batch of two records for each sequence, and returns the results.
func (b *bed) sendEach(p batch.Producer, sequences ...int32) map[int32]Appended {
	first := map[int32]Appended{}
	for _, sequence := range sequences {
		first[sequence] = b.append(idempotent(p, sequence, 2))
	}
	return first
}

// wantOriginal checks that a retry gets the offsets of its original.
func (b *bed) wantOriginal(retry batch.Batch, original Appended) {
	b.t.Helper()
	a, err := b.l.Append(b.t.Context(), retry, AppendOptions{})
	if err != nil || !a.Duplicate || a.BaseOffset != original.BaseOffset || a.LastOffset != original.LastOffset {
		b.t.Errorf("the retry of sequence %d gets %+v, %v; the original got %+v", retry.BaseSequence(), a, err, original)
	}
}

// wantOutOfOrder checks that a batch is refused, and whether the error calls it stored.
func (b *bed) wantOutOfOrder(retry batch.Batch, isStored bool) {
	b.t.Helper()
	a, err := b.l.Append(b.t.Context(), retry, AppendOptions{})
	if !errors.Is(err, producerstate.ErrOutOfOrderSequence) || errors.Is(err, producerstate.ErrDuplicateSequence) != isStored {
		b.t.Errorf("sequence %d gets %+v, %v; is it stored: %v", retry.BaseSequence(), a, err, isStored)
	}
}

// reopenWatched opens the log again, and then calls onRead before each read of a segment.
func (b *bed) reopenWatched(onRead func(size int64) error) {
	fsys := faultfs.New(b.fs, faultfs.Plan{})
	b.o.FS = fsys
	b.reopen()
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind != faultfs.Read || !strings.HasSuffix(op.Name, ".log") {
			return nil
		}
		return onRead(op.Size)
	}})
}

func TestRetry_LastFiveAfterRestart(t *testing.T) {
	for later := range int32(6) {
		b := newBed(t, Config{SegmentBytes: 300})
		first := b.sendEach(retrier, 0, 2, 4, 6, 8, 10, 12)
		b.reopen()
		end := 14 + 2*later
		for sequence := int32(14); sequence < end; sequence += 2 {
			first[sequence] = b.append(idempotent(retrier, sequence, 2))
		}
		for range 2 {
			for sequence := end - 10; sequence < end; sequence += 2 {
				b.wantOriginal(idempotent(retrier, sequence, 2), first[sequence])
			}
			b.wantOutOfOrder(idempotent(retrier, end-12, 2), true)
			b.wantOutOfOrder(idempotent(retrier, 0, 2), true)
			b.reopen()
		}
	}
}

func TestRetry_OfEndedTransaction(t *testing.T) {
	b := newBed(t, Config{})
	first := b.append(transactional(retrier, 0, 2))
	b.mark(retrier, true)
	b.append(transactional(retrier, 2, 2))
	b.mark(retrier, true)
	b.reopen()
	b.wantOriginal(transactional(retrier, 0, 2), first)
}

func TestRetry_UnstoredBatchIsNoDuplicate(t *testing.T) {
	b := newBed(t, Config{})
	b.sendEach(batch.Producer{ID: 8}, 0, 2, 4, 6)
	b.sendEach(retrier, 4, 6)
	for range 2 {
		b.wantOutOfOrder(idempotent(retrier, 0, 2), false)
		b.wantOutOfOrder(idempotent(retrier, 2, 2), false)
		b.wantOutOfOrder(idempotent(retrier, 3, 2), false)
		b.wantOutOfOrder(idempotent(retrier, 5, 2), true)
		b.reopen()
	}
}

func TestRetry_StoredBeforeMeansDurable(t *testing.T) {
	b := newDirectBed(t, Config{})
	fsys := faultfs.New(b.fs, faultfs.Plan{})
	b.o.FS = fsys
	b.o.Config.Durability = DurabilityOS
	b.reopen()
	b.sendEach(retrier, 0, 2, 4, 6, 8, 10)
	fsys.SetPlan(faultfs.FailNth(0, nil, faultfs.Sync))
	_, err := b.l.Append(t.Context(), idempotent(retrier, 0, 2), AppendOptions{Durability: DurabilityFsync})
	if !errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, producerstate.ErrDuplicateSequence) {
		t.Errorf("the retry of a batch whose sync fails gets %v", err)
	}
}

func TestRetry_OriginalRemovedOrDamaged(t *testing.T) {
	b := newDirectBed(t, Config{SegmentBytes: 150})
	first := b.sendEach(retrier, 0, 2, 4, 6, 8)
	if _, err := b.l.DeleteRecords(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	b.reopen()
	file, err := b.fs.OpenFile("d/00000000000000000004.log", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := file.WriteAt([]byte("damage"), batch.HeaderSize); err != nil {
		t.Fatal(err)
	}

	b.wantOutOfOrder(idempotent(retrier, 0, 2), false)
	b.wantOriginal(idempotent(retrier, 2, 2), first[2])
	b.wantOutOfOrder(idempotent(retrier, 4, 2), false)
	b.wantOriginal(idempotent(retrier, 6, 2), first[6])
}

func TestRetry_SearchLetsOthersAppendAndSurvivesFailedRead(t *testing.T) {
	b := newDirectBed(t, Config{})
	first := b.sendEach(retrier, 0, 2)
	failure := error(syscall.EIO)
	b.reopenWatched(func(int64) error {
		b.append(plain(1, "during the search"))
		return failure
	})
	if _, err := b.l.Append(t.Context(), idempotent(retrier, 0, 2), AppendOptions{}); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the retry gets %v while reads fail", err)
	}
	failure = nil
	b.wantOriginal(idempotent(retrier, 0, 2), first[0])
}

func TestRetry_AllSearchesReadTheLogOnce(t *testing.T) {
	const producers, logBytes = 20, 8 << 20
	b := newDirectBed(t, Config{Durability: DurabilityOS})
	oldest := b.sendEach(retrier, 0)
	filler := plain(1, strings.Repeat("x", 8<<10))
	for range logBytes / len(filler) {
		b.append(filler)
	}
	recent := b.sendEach(retrier, 2, 4)
	for id := range int64(producers) {
		b.sendEach(batch.Producer{ID: 100 + id}, 100)
	}
	var read atomic.Int64
	b.reopenWatched(func(size int64) error {
		read.Add(size)
		return nil
	})
	wantRead := func(what string, most int64) {
		t.Helper()
		if n := read.Swap(0); n > most {
			t.Errorf("%s read %d bytes, want at most %d", what, n, most)
		}
	}

	b.wantOriginal(idempotent(retrier, 4, 2), recent[4])
	b.sendEach(retrier, 6)
	b.wantOutOfOrder(idempotent(retrier, 20, 2), false)
	b.sendEach(batch.Producer{ID: 9}, 2)
	b.wantOutOfOrder(idempotent(batch.Producer{ID: 9}, 0, 2), false)
	wantRead("batches that the table can decide", 0)

	b.wantOriginal(idempotent(retrier, 2, 2), recent[2])
	wantRead("a recent retry", 2*searchStepBytes)

	for _, most := range []int64{logBytes * 3 / 2, 0} {
		var group sync.WaitGroup
		for id := range int64(producers) {
			group.Go(func() { b.wantOutOfOrder(idempotent(batch.Producer{ID: 100 + id}, int32(id), 2), false) })
		}
		b.wantOriginal(idempotent(retrier, 0, 2), oldest[0])
		group.Wait()
		wantRead("the retries of all producers", most)
	}
}
