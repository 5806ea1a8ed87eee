package log

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// longTransactions appends transactions of 300 batches, the n-th of which is aborted, and if
// overlapped some short ones that overlap them. It returns where each begins, and its marker.
func longTransactions(b *bed, transactions, aborted int, overlapped bool) (all []index.AbortedTxn) {
	long, short := batch.Producer{ID: 7}, batch.Producer{ID: 8}
	sequence, shorts := int32(0), int32(0)
	for n := range transactions {
		t := index.AbortedTxn{ProducerID: long.ID, First: -1}
		for i := range 300 {
			o := batch.Plain
			o.Producer, o.BaseSequence, o.Transactional = long, sequence, true
			a := b.append(build(o, 2, strings.Repeat("x", 500)))
			if sequence += 2; t.First < 0 {
				t.First = a.BaseOffset
			}
			if overlapped && i%50 == 20 {
				b.append(transactional(short, shorts, 1))
				shorts++
				b.mark(short, true)
			}
		}
		t.Last = b.mark(long, n != aborted).BaseOffset
		t.LastStable = t.Last + 1
		all = append(all, t)
	}
	return all
}

// TestRead_ReopenedReadsNoSegment checks that a read costs its own bytes and a search for the
// markers of its transactions, but no scan of the segment, and that further reads in a long
// transaction do not search again.
func TestRead_ReopenedReadsNoSegment(t *testing.T) {
	for _, overlapped := range []bool{false, true} {
		b := newDirectBed(t, Config{SegmentBytes: 64 << 20})
		txns := longTransactions(b, 10, -1, overlapped)
		disk := faultfs.New(b.fs, faultfs.Plan{})
		b.o.FS = disk
		b.reopen()
		read := int64(0)
		disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Read && strings.HasSuffix(op.Name, ".log") {
				read += op.Size
			}
			return nil
		}})
		for n, at := 0, txns[3].First; at < txns[3].Last; n++ {
			read = 0
			f, err := b.l.Read(at, ReadOptions{Isolation: ReadCommitted, BytesMax: 20_000})
			if err != nil || len(f.Aborted) > 0 || f.NextOffset() <= at {
				t.Fatalf("offset %d: %+v, %v", at, f, err)
			}
			limit := int64(20_000 + readSlack)
			if n == 0 && overlapped {
				limit += 400 << 10 // the transaction, and no other
			} else if n == 0 {
				limit += 8 * lookMin
			}
			if read > limit && f.NextOffset() <= txns[3].Last {
				t.Errorf("overlapped %v: answer %d read %d bytes, want at most %d", overlapped, n, read, limit)
			}
			at = f.NextOffset()
			f.Close()
		}
	}
}

// TestRead_LostEntryFarBehind: the marker of an aborted transaction is far after the result, in
// the same segment or a later one, and its index is lost.
func TestRead_LostEntryFarBehind(t *testing.T) {
	for _, segmentBytes := range []int64{64 << 20, 100 << 10} {
		for _, overlapped := range []bool{false, true} {
			b := newDirectBed(t, Config{SegmentBytes: segmentBytes})
			want := longTransactions(b, 4, 2, overlapped)[2]
			p, err := b.l.Close(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			b.o.host.Points, b.o.host.Clean = p, true
			removed := 0
			entries, err := b.fs.ReadDir("d")
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range entries {
				if filepath.Ext(e.Name()) == ".txnindex" {
					b.remove(e.Name())
					removed++
				}
			}
			b.open()
			what := fmt.Sprintf("segments of %d bytes, overlapped %v", segmentBytes, overlapped)
			f, err := b.l.Read(want.First, ReadOptions{Isolation: ReadCommitted, BytesMax: 5000})
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			if !slices.Equal(f.Aborted, []index.AbortedTxn{want}) || removed != 1 {
				t.Errorf("%s: aborted %+v, want %+v; %d indexes were there", what, f.Aborted, want, removed)
			}
			f.Close()
			if got, err := b.l.Aborted(0, want.LastStable); err != nil || !slices.Equal(got, []index.AbortedTxn{want}) {
				t.Errorf("%s: Aborted returns %+v, %v, want %+v", what, got, err, want)
			}
		}
	}
}

// TestTxnIndex_Rebuilt damages the index of aborted transactions of sealed and active segments,
// after a clean close and a crash, with and without the start of the log. Readers must get the
// same aborted transactions as before.
func TestTxnIndex_Rebuilt(t *testing.T) {
	sample.Slow(t)
	for _, clean := range []bool{true, false} {
		for _, deleted := range []int{0, 1, 25} {
			origin := newMachine(t, small)
			origin.ok(origin.appendMany(59))
			origin.ok(origin.deleteRecords(origin.batches[deleted].BaseOffset()))
			origin.ok(origin.checkpoint())
			origin.ok(origin.appendMany(2))
			f := origin.l.Frontiers()
			want, err := origin.l.Aborted(f.LogStart, f.LogEnd)
			origin.ok(err)
			if clean {
				origin.ok(origin.close())
			}
			origin.kill()
			indexes := origin.names(".txnindex")
			if len(indexes) < 3 || len(want) < 3 {
				t.Fatalf("%d indexes, %d aborted", len(indexes), len(want))
			}
			for _, name := range indexes {
				whole := origin.read(name)
				for at := 0; at < len(whole); at += index.TxnEntrySize {
					// Damage the version, or make a transaction end before it begins.
					for _, pos := range []int{0, 1, 10, 18} {
						damaged := slices.Clone(whole)
						damaged[at+pos] ^= 0x40
						m := origin.on(origin.mem.KillClone())
						m.write(name, damaged)
						m.readsAborted(want)
						if t.Failed() {
							t.Fatalf("%s, byte %d, clean %v, %d deleted", name, at+pos, clean, deleted)
						}
					}
				}
			}
			// The same with all files missing that can be rebuilt.
			m := origin.on(origin.mem.KillClone())
			for name := range m.files() {
				if strings.HasSuffix(name, "index") || deleted < 25 && strings.HasSuffix(name, ".snapshot") {
					m.remove(name)
				}
			}
			m.readsAborted(want)
		}
	}
}

// readsAborted opens the log and compares the aborted transactions, first in the open log, then
// in its files after a clean close.
func (m *machine) readsAborted(want []index.AbortedTxn) {
	m.t.Helper()
	for range 2 {
		m.ok(m.open())
		f := m.l.Frontiers()
		got, err := m.l.Aborted(f.LogStart, f.LogEnd)
		m.ok(err)
		m.sameAborted(got, want)
		if f.LogStart == 0 {
			m.compare()
		}
		m.ok(m.close())
		m.kill()
	}
}

// TestTxnIndex_RebuildInterrupted: another program removed the indexes, and the opening that
// rebuilds them is ended at each of its file operations. What that leaves must not look like a
// log without aborted transactions.
func TestTxnIndex_RebuildInterrupted(t *testing.T) {
	sample.Slow(t)
	origin := newMachine(t, small)
	origin.ok(origin.appendMany(59))
	origin.ok(origin.checkpoint())
	f := origin.l.Frontiers()
	want, err := origin.l.Aborted(f.LogStart, f.LogEnd)
	origin.ok(err)
	origin.kill()
	for name := range origin.files() {
		if strings.HasSuffix(name, "index") {
			origin.remove(name)
		}
	}
	origin.ok(origin.mem.SyncDir("/d"))
	for n := 0; ; n++ {
		r := rand.New(rand.NewPCG(uint64(n), 3))
		m := origin.on(origin.mem.KillClone())
		m.fs.SetPlan(dies(n, r))
		if err = m.open(); err == nil {
			err = m.close()
		}
		if !m.fs.Fired() {
			m.ok(err)
			break
		}
		for i, l := range leaves(m.mem, r, 3) {
			x := m.on(l.mem)
			x.ok(x.open())
			got, err := x.l.Aborted(f.LogStart, f.LogEnd)
			x.ok(err)
			x.sameAborted(got, want)
			if t.Failed() {
				t.Fatalf("ended at operation %d, what crash %d leaves", n, i)
			}
			x.ok(x.l.Abandon())
		}
	}
}

// An index that a reader or the startup has found wrong is right on the disk afterwards, also if the log stays idle.
func TestIndex_RebuiltOnDisk(t *testing.T) {
	origin := newMachine(t, small)
	for len(origin.names(".txnindex")) < 3 || origin.l.active.Size() == 0 || !origin.hasAbortedInActive() {
		origin.ok(origin.append())
		origin.ok(origin.checkpoint())
	}
	origin.ok(origin.close())
	origin.kill()
	steps := map[string]func(*machine){
		"background work": func(m *machine) { m.o.Workers.Run() },
		"close":           func(m *machine) { m.ok(m.close()) },
		"appends":         func(m *machine) { m.ok(m.appendMany(30)); m.ok(m.close()) },
	}
	for _, name := range origin.names("index") {
		whole := origin.read(name)
		damaged := append(slices.Clone(whole), 0xff)
		damaged[0] = 0xff
		if strings.HasSuffix(name, ".txnindex") { // It looks valid without its last entry.
			damaged = whole[:len(whole)-index.TxnEntrySize]
		}
		for then, step := range steps {
			m := origin.on(origin.mem.KillClone())
			m.write(name, damaged)
			if name == slices.Max(origin.names(".index")) { // Startup silently continues after its last valid entry.
				m.remove(name)
			}
			m.o.Workers = ManualWorkers()
			m.ok(m.open())
			_, err := m.l.Aborted(0, m.end())
			m.ok(err)
			step(m)
			if len(m.eventsOf(EventIndexRebuilt)) == 0 {
				t.Errorf("%s, then %s: no index is reported as rebuilt", name, then)
			}
			m.kill()
			if got := m.read(name); bytes.Equal(got, damaged) || (strings.HasSuffix(name, ".txnindex") && !bytes.HasPrefix(got, whole)) {
				t.Errorf("%s, then %s: the file has %x, and had %x before the damage", name, then, got, whole)
			}
			if report := m.verifyAsLeft(); len(report.Findings) > 0 && then != "background work" {
				t.Errorf("%s, then %s: verify finds %+v", name, then, report.Findings)
			}
			m.ok(m.open())
			m.compare()
			if again := m.eventsOf(EventIndexRebuilt); len(again) > 0 {
				t.Errorf("%s, then %s: the next startup reports %v", name, then, again)
			}
		}
	}
}

func (m *machine) hasAbortedInActive() bool {
	first, err := m.l.active.AbortedMin()
	m.ok(err)
	return first < m.end()
}

// transactionsOf fills a log with committed transactions until its segment has at least size
// bytes, and opens it again.
func transactionsOf(b *testing.B, size, txnBytes, batchBytes int) *bed {
	t := diskBed(b, Config{Durability: DurabilityOS, SegmentBytes: 1 << 30})
	p, sequence := batch.Producer{ID: 7}, int32(0)
	o := batch.Plain
	o.Producer, o.Transactional = p, true
	v := build(o, 1, strings.Repeat("x", batchBytes-70))
	for written := 0; written < size; {
		for n := 0; n < txnBytes; n += len(v) {
			batch.Retarget(v, p, sequence)
			t.append(v)
			sequence++
			written += len(v)
		}
		t.mark(p, true)
	}
	t.reopen()
	return t
}

// BenchmarkReadReopened reads a reopened log in results of 1 MiB, or only the last of them,
// with and without the check that its indexes have every aborted transaction. Other programs
// can only make a measurement slower, so the fastest time of each result counts: checked-µs and
// plain-µs are the means of these, and more-% is the difference.
func BenchmarkReadReopened(b *testing.B) {
	for _, c := range []struct {
		name             string
		size, txn, batch int
		last             bool // only the result that begins in the last transaction
	}{
		{"sequential/txn=1KiB", 64 << 20, 1 << 10, 1 << 10, false},
		{"sequential/txn=10MiB/batch=1KiB", 64 << 20, 10 << 20, 1 << 10, false},
		{"sequential/txn=10MiB/batch=16KiB", 64 << 20, 10 << 20, 16 << 10, false},
		{"last/txn=1KiB", 1000 << 20, 1 << 10, 1 << 10, true},
		{"last/txn=10MiB/batch=16KiB", 1000 << 20, 10 << 20, 16 << 10, true},
	} {
		b.Run(c.name, func(b *testing.B) {
			t := transactionsOf(b, c.size, c.txn, c.batch)
			from := int64(0)
			if c.last {
				from = t.l.Frontiers().LastStable - int64(c.txn/c.batch) - 1
			}
			var fastest [2][]time.Duration
			for b.Loop() {
				for i, outcomes := range []*segment.Outcomes{nil, &unknownOutcomes} {
					t.l.markers = farMarkers{}
					for _, s := range t.l.view.Load().segments {
						s.Outcomes.Store(outcomes)
					}
					fastest[i] = readTimes(b, t.l, from, c.last, fastest[i])
				}
			}
			var mean [2]float64
			for i, times := range fastest {
				for _, d := range times {
					mean[i] += float64(d.Nanoseconds()) / 1000 / float64(len(times))
				}
			}
			b.ReportMetric(mean[0], "plain-µs")
			b.ReportMetric(mean[1], "checked-µs")
			b.ReportMetric(100*(mean[1]/mean[0]-1), "more-%")
		})
	}
}

// readTimes reads a log from an offset on, or only one result, and returns the fastest time of
// each result so far.
func readTimes(b *testing.B, l *Log, from int64, one bool, fastest []time.Duration) []time.Duration {
	for n := 0; from < l.Frontiers().LastStable && !(one && n > 0); n++ {
		start := time.Now()
		f, err := l.Read(from, ReadOptions{Isolation: ReadCommitted})
		took := time.Since(start)
		if err != nil {
			b.Fatal(err)
		}
		if n == len(fastest) {
			fastest = append(fastest, took)
		}
		fastest[n] = min(fastest[n], took)
		from = f.NextOffset()
		f.Close()
	}
	return fastest
}
