package log

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestPoints_BeforeRecovery: loading and closing a log that was not closed cleanly does not
// raise its recovery point.
func TestPoints_BeforeRecovery(t *testing.T) {
	for _, c := range []struct {
		name     string
		readOnly bool
		clean    bool
		point    int64 // recorded recovery point
		want     int64
	}{
		{"unclean", false, false, 0, 0},
		{"unclean, some of it synced", false, false, 3, 3},
		{"read only", true, false, 3, 3},
		{"closed cleanly", false, true, 5, 5},
	} {
		b := newDirectBed(t, Config{Durability: DurabilityOS})
		for range 5 {
			b.append(plain(1, "x"))
		}
		if c.clean {
			if _, err := b.l.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		_ = b.l.Abandon()
		b.o.host.Clean, b.o.ReadOnly, b.o.host.Points = c.clean, c.readOnly, Points{RecoveryPoint: c.point}
		l, err := loadLog(b.o)
		if err != nil {
			t.Fatal(err)
		}
		if p := owner.Inside(l).Points(); p.RecoveryPoint != c.want {
			t.Errorf("%s: loaded: %+v, want %d", c.name, p, c.want)
		}
		if p, err := l.Close(t.Context()); err != nil || p.RecoveryPoint != c.want {
			t.Errorf("%s: closed: %+v, %v, want %d", c.name, p, err, c.want)
		}
	}
}

// TestCheckpoint_RolledSegmentPartlyInJournal: the journal holds the first batches of a
// rolled segment but not the last, so the segment cannot be sealed. Everything that the
// journal held must be below the recovery point, because the journal is freed after a
// checkpoint. It must survive a crash, including the aborted transaction.
func TestCheckpoint_RolledSegmentPartlyInJournal(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	b := newDirectBed(t, Config{})
	r := newRoom(t, b.fs, 8<<20, 1<<20, true)
	b.o.Workers, b.o.host.Backing, b.o.host.Files = ManualWorkers(), r, segment.NewFiles(100, 100)
	b.reopen()
	b.append(transactional(batch.Producer{ID: 7}, 0, 2))
	held := b.mark(batch.Producer{ID: 7}, false).LastOffset + 1
	_, err := b.l.Append(t.Context(), plain(1, "not flushed"), AppendOptions{NoWait: true})
	must(err)
	must(b.l.Roll())
	points := b.checkpoint()
	if points.RecoveryPoint != held {
		t.Fatalf("recovery point %d; the journal holds offsets up to %d", points.RecoveryPoint, held)
	}
	b.crash(points)
	_, err = r.Manager.Close()
	must(err)
	b.o.Workers, b.o.host.Backing, b.o.host.Journaled = nil, nil, true // and the journal is empty
	b.open()
	if f := b.l.Frontiers(); f.LogEnd != held {
		t.Errorf("the log ends at %d, want %d", f.LogEnd, held)
	}
	aborted, err := b.l.Aborted(0, held)
	want := index.AbortedTxn{ProducerID: 7, First: 0, Last: 2, LastStable: 3}
	if err != nil || len(aborted) != 1 || aborted[0] != want {
		t.Errorf("aborted transactions %+v, %v, want %+v", aborted, err, want)
	}
	must(b.l.Abandon())
}

// TestCheckpointTo_EntersPointsUnderLock: the points are entered before a deletion of
// records or a truncation can record newer ones.
func TestCheckpointTo_EntersPointsUnderLock(t *testing.T) {
	b := newBed(t, Config{Durability: DurabilityOS, Delete: true})
	b.append(plain(3, "x"))
	entered := Points{}
	err := owner.Inside(b.l).CheckpointTo(t.Context(), func(p Points) {
		entered = p
		if b.l.maintainMu.TryLock() {
			t.Error("something else may move the points meanwhile")
		}
	})
	if want := (Points{RecoveryPoint: 3, HighWatermark: 3}); err != nil || entered != want {
		t.Errorf("entered %+v, %v, want %+v", entered, err, want)
	}
}

// denseBed has a log in which each batch has index entries. Each round appends three: a record whose timestamp is
// denseEpoch plus its offset, a transactional record, and the marker that aborts it.
type denseBed struct {
	*bed
	t *testing.T
}

const denseEpoch, denseRounds = 1_800_000_000_000, 1200

func newDenseBed(t *testing.T) denseBed {
	b := denseBed{newDirectBed(t, Config{Durability: DurabilityOS, IndexIntervalBytes: 1}), t}
	b.o.host.Files = segment.NewFiles(100, 100)
	b.reopen()
	b.appendRounds(denseRounds)
	return b
}

func (b denseBed) appendRounds(n int) {
	for range n {
		end := b.l.Frontiers().LogEnd
		b.append(timed(1, denseEpoch+end))
		b.append(transactional(batch.Producer{ID: 1}, int32(end/3), 1))
		b.mark(batch.Producer{ID: 1}, false)
	}
}

// checkRound looks up the round at an offset in all three indexes.
func (b denseBed) checkRound(offset int64) {
	b.t.Helper()
	if found, err := b.l.OffsetForTime(denseEpoch+offset, ReadUncommitted); err != nil || found.Offset != offset {
		b.t.Errorf("the search for the time of offset %d finds %+v, %v", offset, found, err)
	}
	f, err := b.l.Read(offset+1, ReadOptions{Isolation: ReadCommitted, BytesMax: -1})
	if err != nil {
		b.t.Errorf("read offset %d: %v", offset+1, err)
		return
	}
	defer f.Close()
	want := []index.AbortedTxn{{ProducerID: 1, First: offset + 1, Last: offset + 2, LastStable: offset + 3}}
	if f.NextOffset() != offset+2 || !slices.Equal(f.Aborted, want) {
		b.t.Errorf("the read of offset %d ends at %d, with %+v", offset+1, f.NextOffset(), f.Aborted)
	}
}

func (b denseBed) checkRounds() {
	b.t.Helper()
	end := b.l.Frontiers().LogEnd
	for offset := int64(0); offset < end; offset += 3 * 7 {
		b.checkRound(offset)
	}
	if all, err := b.l.Aborted(0, end); err != nil || int64(len(all)) != end/3 {
		b.t.Errorf("%d transactions of %d are aborted, %v", len(all), end/3, err)
	}
}

// wantFewEntries checks that the memory of the last segment's indexes is within its bound.
func (b denseBed) wantFewEntries(l *Log, when string) {
	b.t.Helper()
	segments := l.view.Load().segments
	h, err := segments[len(segments)-1].Acquire()
	succeed(b.t, err)
	defer h.Release()
	size := h.Offsets.Len()*index.OffsetEntrySize + h.Times.Len()*index.TimeEntrySize + h.Txns.Len()*index.TxnEntrySize
	if size > 28<<10 {
		b.t.Errorf("%s, memory has %d bytes of index entries", when, size)
	}
}

// wantWholeFiles closes the log, and checks that the files of its first segment have an entry for each batch.
func (b denseBed) wantWholeFiles() {
	b.t.Helper()
	end := int(b.l.Frontiers().LogEnd)
	b.reopen()
	for extension, want := range map[string]int{
		".index": (end - 5) * index.OffsetEntrySize, ".timeindex": (end/3 - 1) * index.TimeEntrySize, ".txnindex": end / 3 * index.TxnEntrySize,
	} {
		if content, err := vfs.ReadFile(b.fs, b.pathOf(0, extension), 1<<20); err != nil || len(content) < want {
			b.t.Errorf("%s has %d bytes, %v, want at least %d", extension, len(content), err, want)
		}
	}
	if report, err := Verify(b.t.Context(), Options{FS: b.fs.(*vfs.Mem).KillClone(), Dir: "d"}, VerifyOptions{}); err != nil || report.Damage > 0 {
		b.t.Errorf("Verify returns %+v, %v", report.Findings, err)
	}
}

func TestIndexes_WrittenEntriesLeaveMemory(t *testing.T) {
	for name, step := range map[string]func(denseBed){
		"nothing": func(denseBed) {},
		"restart": func(b denseBed) { b.reopen() },
		"kill":    func(b denseBed) { b.crash(b.checkpoint()); b.open() },
		"cut in memory": func(b denseBed) {
			b.o.Replicated = true
			b.reopen()
			b.appendRounds(10)
			succeed(b.t, b.l.Truncate(b.t.Context(), 3*denseRounds))
			b.o.Replicated = false
			b.reopen()
		},
		"cut in the files": func(b denseBed) {
			b.o.Replicated = true
			b.reopen()
			b.appendRounds(400)
			b.checkpoint()
			succeed(b.t, b.l.Truncate(b.t.Context(), 3*denseRounds))
			b.o.Replicated = false
			b.reopen()
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newDenseBed(t)
			b.checkpoint()
			step(b)
			b.wantFewEntries(b.l, "at first")
			b.checkRounds()
			b.appendRounds(400)
			b.checkpoint()
			b.wantFewEntries(b.l, "after more appends")
			b.checkRounds()
			if name == "nothing" {
				succeed(t, b.l.Roll())
			}
			b.wantWholeFiles()
			if n := b.l.Metrics().IndexFallbacks; n > 0 || slices.ContainsFunc(b.events, func(e Event) bool { return e.Kind == EventIndexRebuilt }) {
				t.Errorf("an index was rebuilt: %v", b.events)
			}
		})
	}
}

// A store loads all its logs before it recovers the first.
func TestLoad_DropsWrittenEntries(t *testing.T) {
	b := newDenseBed(t)
	b.crash(b.checkpoint())
	l, err := loadLog(b.o)
	succeed(t, err)
	b.wantFewEntries(l, "after Load")
	succeed(t, l.Abandon())
}

// With a journal, only age writes the entries of a small lag.
func TestCheckpoint_AgeFreesIndexEntries(t *testing.T) {
	b := denseBed{newDirectBed(t, Config{IndexIntervalBytes: 1}), t}
	b.back()
	b.appendRounds(400)
	b.checkpoint()
	if !b.l.active.HoldsManyEntries() || b.l.isLagOld() {
		t.Fatal("young entries are written or due")
	}
	b.l.lag.since.Add(-2 * time.Minute.Milliseconds())
	b.checkpoint()
	if b.l.active.HoldsManyEntries() || b.l.isLagOld() {
		t.Error("old entries are still in memory or due")
	}
}

func TestIndexes_FilesAreReadOnDemand(t *testing.T) {
	b := newDenseBed(t)
	counted := b.countFiles()
	b.checkRound(3 * (denseRounds - 100))
	if n := counted.Count(faultfs.Open, faultfs.Map); n > 0 {
		t.Errorf("a reader near the end has opened or mapped %d files", n)
	}
	b.checkRounds()
	loads := counted.Count(faultfs.Open)
	b.checkRounds()
	if opens, closes := counted.Count(faultfs.Open), counted.Count(faultfs.Close); opens != loads || closes != opens {
		t.Errorf("the first reader has opened %d files, and all have opened %d and closed %d", loads, opens, closes)
	}
	succeed(t, b.l.Roll())
	b.checkpoint()
	b.checkRound(30)
	for minute, want := range []int{1, 0} {
		b.o.host.Files.CloseIdle(int64(minute+1) * time.Minute.Milliseconds())
		if n := b.o.host.Files.Open(); n != want {
			t.Errorf("after %d minutes, %d sealed segments are open", minute+1, n)
		}
	}
	b.checkRound(30)
}

// closeIdle lets the log be without a reader for some minutes.
func (b denseBed) closeIdle() {
	for minute := range int64(3) {
		b.o.host.Files.CloseIdle((minute + 1) * time.Minute.Milliseconds())
	}
}

// indexBytesRead returns how many bytes of index files do reads.
func indexBytesRead(fsys *faultfs.FS, do func()) (n int64) {
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Read && strings.HasSuffix(op.Name, "index") {
			n += op.Size
		}
		return nil
	}})
	do()
	fsys.SetPlan(faultfs.Plan{})
	return n
}

func TestIndexes_RareReadTakesFewEntries(t *testing.T) {
	for _, isSealed := range []bool{false, true} {
		b := newDenseBed(t)
		if isSealed {
			succeed(t, b.l.Roll())
		}
		counted := b.countFiles()
		b.checkRound(30)
		b.closeIdle()
		if n := indexBytesRead(counted, func() { b.checkRound(1500) }); n > 12<<10 {
			t.Errorf("sealed %v: a rare read takes %d bytes of the indexes", isSealed, n)
		}
		b.closeIdle()
		b.checkRounds()
	}
}

// TestIndexes_CopyOutlastsTheirFiles removes a segment during a copy, after it was opened again without its transaction
// index.
func TestIndexes_CopyOutlastsTheirFiles(t *testing.T) {
	b := newDenseBed(t)
	succeed(t, b.l.Roll())
	b.reopen()
	b.checkRound(30)
	b.closeIdle()
	c := b.l.beginCopy()
	defer c.End()
	inside{}.CutCopies([]loghost.Copy{c})
	sender{c}.AllowRemoval()
	_, err := b.l.DeleteRecords(t.Context(), 3*denseRounds)
	succeed(t, err)
	if n := len(b.l.view.Load().segments); n != 1 {
		t.Fatalf("the log has %d segments, want only the active one", n)
	}

	succeed(t, b.fs.Mkdir("copy", 0o755))
	_, err = c.Write(t.Context(), loghost.CopyOptions{FS: b.fs, Dir: "copy"})
	succeed(t, err)
	txns, err := vfs.ReadFile(b.fs, "copy/"+segment.FileName(0, segment.KindTxnIndex), 1<<20)
	if err != nil || len(txns) != denseRounds*index.TxnEntrySize {
		t.Errorf("the copy has %d bytes of aborted transactions, want %d: %v", len(txns), denseRounds*index.TxnEntrySize, err)
	}
}

func TestIndexes_CheckpointKeepsLoadedEntries(t *testing.T) {
	b := newDenseBed(t)
	counted := b.countFiles()
	b.checkRound(30)
	b.appendRounds(400)
	b.checkpoint()
	if n := indexBytesRead(counted, func() { b.checkRound(30) }); n > 0 {
		t.Errorf("after a checkpoint, the reader takes %d bytes of the indexes again", n)
	}
}

// stampKeeper hides changes of files, as a disk does that returns wrong bytes.
type stampKeeper struct{ vfs.FS }

type unchangedInfo struct{ fs.FileInfo }

func (unchangedInfo) ModTime() time.Time { return time.Time{} }

func (k stampKeeper) Stat(name string) (fs.FileInfo, error) {
	info, err := k.FS.Stat(name)
	return unchangedInfo{info}, err
}

func TestIndexes_SealedFileDamagedAfterItsCheck(t *testing.T) {
	sample.Slow(t)
	for _, extension := range []string{".index", ".timeindex", ".txnindex"} {
		for _, isHidden := range []bool{false, true} {
			b := newDenseBed(t)
			succeed(t, b.l.Roll())
			if isHidden {
				b.o.FS = stampKeeper{b.fs}
			}
			b.reopen()
			b.checkRound(30)
			b.closeIdle()
			f, err := b.fs.OpenFile(b.pathOf(0, extension), os.O_RDWR, 0)
			succeed(t, err)
			_, err = f.WriteAt(bytes.Repeat([]byte{0, 0, 0, 1}, 200), 340)
			succeed(t, errors.Join(err, f.Close()))
			b.checkRound(3 * (denseRounds - 1))
			isRebuilt := func(e Event) bool { return e.Kind == EventIndexRebuilt }
			if isHidden && slices.ContainsFunc(b.events, isRebuilt) {
				t.Errorf("%s: a read has checked entries again that it does not need", extension)
			}
			b.checkRounds()
			if (!isHidden || extension == ".txnindex") && !slices.ContainsFunc(b.events, isRebuilt) {
				t.Errorf("%s: no event reports the damage", extension)
			}
		}
	}
}

func TestIndexes_FileDamagedUnderOpenLog(t *testing.T) {
	for _, extension := range []string{".index", ".timeindex", ".txnindex"} {
		for _, isLoaded := range []bool{false, true} {
			b := newDenseBed(t)
			b.checkpoint()
			if isLoaded {
				b.checkRound(30)
			}
			f, err := b.fs.OpenFile(b.pathOf(0, extension), os.O_RDWR, 0)
			succeed(t, err)
			_, err = f.WriteAt(bytes.Repeat([]byte{0, 0, 0, 1}, 200), 340)
			succeed(t, err)
			succeed(t, f.Close())
			b.checkRounds()
			for minute := range int64(3) {
				b.o.host.Files.CloseIdle(minute * time.Minute.Milliseconds())
			}
			b.checkRounds()
			b.checkpoint()
			if !slices.ContainsFunc(b.events, func(e Event) bool { return e.Kind == EventIndexRebuilt }) {
				t.Errorf("%s: no event reports the damage", extension)
			}
			b.wantFewEntries(b.l, "after the repair")
			b.wantWholeFiles()
		}
	}
}

// A full disk removes the index files that it cannot bring up to date.
func TestIndexes_FullDiskKeepsDroppedEntries(t *testing.T) {
	b := newDenseBed(t)
	mem := b.fs.(*vfs.Mem)
	b.checkpoint()
	b.appendRounds(400)
	succeed(t, b.l.Sync(t.Context()))
	b.l.advance.set.giveBack()
	mem.SetCapacity(mem.Used())
	b.checkpoint()
	if _, err := mem.Stat(b.pathOf(0, ".index")); err == nil {
		t.Fatal("the index file is still there")
	}
	b.checkRounds()
	mem.SetCapacity(1 << 30)
	b.now = b.now.Add(2 * time.Minute)
	b.checkpoint()
	b.wantFewEntries(b.l, "with space again")
	b.wantWholeFiles()
	if slices.ContainsFunc(b.events, func(e Event) bool { return e.Kind == EventIndexRebuilt }) {
		t.Errorf("an index was rebuilt: %v", b.events)
	}
}

func TestIndexes_DropDuringAppendsAndReads(t *testing.T) {
	b := newDenseBed(t)
	done := make(chan struct{})
	var group sync.WaitGroup
	for _, step := range []func(i int64){
		func(i int64) { b.checkRound(3 * (i * 37 % denseRounds)) },
		func(int64) { b.checkRound(b.l.Frontiers().LastStable/3*3 - 3) },
		func(i int64) {
			if _, err := b.l.Checkpoint(t.Context()); err != nil {
				t.Error(err)
			}
			b.o.host.Files.CloseIdle(i * time.Minute.Milliseconds())
		},
	} {
		group.Go(func() {
			for i := int64(0); ; i++ {
				select {
				case <-done:
					return
				default:
					step(i)
				}
			}
		})
	}
	b.appendRounds(denseRounds)
	close(done)
	group.Wait()
	b.checkRounds()
	b.wantWholeFiles()
}

// replaceFirstByLastBatch compacts the first segment down to its last batch.
func (b denseBed) replaceFirstByLastBatch() {
	segments := b.l.view.Load().segments
	f, err := b.l.Read(segments[1].Base-1, ReadOptions{BytesMax: -1})
	succeed(b.t, err)
	defer f.Close()
	c := cleaning{b.l}
	succeed(b.t, c.MarkRewritten(b.t.Context(), segments[1].Base))
	cleaned, err := c.Create(b.t.Context(), 0)
	succeed(b.t, err)
	for last := range f.Batches() {
		succeed(b.t, cleaned.Append(last))
	}
	succeed(b.t, cleaned.Finish(b.now))
	succeed(b.t, c.Replace(b.t.Context(), segments[:1], []*segment.Cleaned{cleaned}))
}

// The reader may have the aborted records already, which the new segment no longer knows.
func TestIndexes_SlowReaderOfCompactedSegment(t *testing.T) {
	b := newDenseBed(t)
	b.o.Config.Compact = true
	b.reopen()
	h, err := b.l.active.Acquire()
	succeed(t, err)
	defer h.Release()
	succeed(t, b.l.Roll())
	b.checkpoint()
	b.replaceFirstByLastBatch()
	if found, _, err := h.Overlapping(nil, 1, 2); !errors.Is(err, segment.ErrGone) {
		t.Errorf("the reader gets %+v, %v", found, err)
	}
}

func TestIndexes_ReadOnlyLogOutlivesItsFiles(t *testing.T) {
	writer := newDenseBed(t)
	writer.o.Config.Delete = true
	writer.reopen()
	reader := denseBed{&bed{t: t, fs: writer.fs, o: writer.o}, t}
	reader.o.host.Points = writer.checkpoint()
	reader.o.host.Clean = false
	reader.o.ReadOnly = true
	reader.o.Events = func(e Event) { reader.events = append(reader.events, e) }
	reader.open()
	succeed(t, writer.l.Roll())
	_, err := writer.l.DeleteRecords(t.Context(), 3*denseRounds)
	succeed(t, err)
	reader.checkRound(30)
	if slices.ContainsFunc(reader.events, func(e Event) bool { return e.Kind == EventIndexRebuilt }) {
		t.Errorf("the removal is reported as damage: %v", reader.events)
	}
}

// The first batch of a run gets no entry in the offset index, so a run with one batch only replaces the last entry of
// the time index.
func TestIndexes_FilesContinueAfterCleanStop(t *testing.T) {
	for _, removed := range []string{"", ".index", ".timeindex", ".txnindex"} {
		b := newDenseBed(t)
		for range 3 {
			b.reopen()
			end := b.l.Frontiers().LogEnd
			b.append(timed(1, denseEpoch+end))
			b.reopen()
			if removed != "" {
				succeed(t, b.fs.Remove(b.pathOf(0, removed)))
			}
			b.append(transactional(batch.Producer{ID: 1}, int32(end/3), 1))
			b.mark(batch.Producer{ID: 1}, false)
			b.appendRounds(1)
			b.reopen()
			b.checkRound(end)
			b.checkRound(end + 3)
		}
		b.checkRounds()
		b.wantWholeFiles()
		if removed == "" && slices.ContainsFunc(b.events, func(e Event) bool { return e.Kind == EventIndexRebuilt }) {
			t.Errorf("an index was rebuilt: %v", b.events)
		}
	}
}

// A command that ran as root can leave index files that their store may replace, but not write to.
func TestIndexes_FilesOfAnotherUserAreReplaced(t *testing.T) {
	b := newDenseBed(t)
	fsys := faultfs.New(b.fs, faultfs.Plan{})
	b.o.FS = fsys
	b.reopen()
	foreign := map[string]bool{b.pathOf(0, ".index"): true, b.pathOf(0, ".timeindex"): true, b.pathOf(0, ".txnindex"): true}
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		delete(foreign, op.To)
		if op.Kind == faultfs.Open && op.Flag != os.O_RDONLY && foreign[op.Name] {
			return os.ErrPermission
		}
		return nil
	}})
	b.appendRounds(3)
	b.wantWholeFiles()
	b.checkRounds()
	if len(foreign) > 0 {
		t.Errorf("%v were not replaced", foreign)
	}
}

// TestMaintenance_ConcurrentAppends appends, and thereby rolls, during maintenance: before file
// operations of seals, checkpoints, snapshots, deletions and truncations during which appends
// are allowed. It checks the log after a crash: no recovery point is after a segment that is
// not sealed, and every snapshot has the state at its offset.
func TestMaintenance_ConcurrentAppends(t *testing.T) {
	sample.Slow(t)
	seeds := uint64(8)
	if sample.IsRace {
		seeds = 3
	}
	for seed := range seeds {
		r := rand.New(rand.NewPCG(seed, 9))
		c := withOS(small)
		m := newMachine(t, c)
		m.ok(m.appendMany(10))
		inside := false
		m.fs.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			const most = 8
			full := m.l.unsealed.Load()+most > sealingMax // they would wait for the maintenance that calls them
			if inside || full || r.IntN(16) > 0 || !m.l.appendMu.TryLock() {
				return nil
			}
			m.l.appendMu.Unlock()
			inside = true
			m.ok(m.appendMany(1 + r.IntN(most)))
			inside = false
			return nil
		}})
		for range 12 {
			switch r.IntN(4) {
			case 0:
				m.ok(m.maintain())
			case 1, 2:
				m.ok(m.checkpoint())
			case 3:
				m.ok(m.deleteRecords(max(m.l.Frontiers().HighWatermark-int64(r.IntN(20)), 0)))
			}
			inside = true
			m.ok(m.appendMany(1))
			m.compare()
			for i, mem := range []*vfs.Mem{m.mem.KillClone(), m.mem.CrashClone(vfs.CrashOptions{}), m.mem.CrashClone(vfs.CrashOptions{Rand: r, KeepUnsynced: 0.5})} {
				n := m.on(mem)
				n.ok(n.open())
				n.follow(i == 0)
				n.compare()
				n.sound(false)
				n.ok(n.l.Abandon())
			}
			inside = false
			if t.Failed() {
				t.Fatalf("seed %d", seed)
			}
		}
	}
}
