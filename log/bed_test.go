package log

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// machine is a partition with what a store keeps about it, the recorded points and the clean
// mark, on a file system that can fail and crash. It compares the log with a naive model.
type machine struct {
	t      testing.TB
	mem    *vfs.Mem
	fs     *faultfs.FS
	o      Options
	l      *Log
	now    time.Time
	events []Event

	// The model.
	batches  []batch.Batch // as they must be stored, from offset 0; the last ones may be missing
	must     int           // number of batches that must survive a power loss
	mustKill int           // number of batches that must survive the end of the process
	start    [2]int64      // lowest and highest valid log start
	epoch    int32         // leader epoch of the next batch
}

const epoch2023 = 1_700_000_000_000

func newMachine(t testing.TB, c Config) *machine {
	t.Helper()
	m := &machine{t: t, mem: vfs.NewMem(), now: time.UnixMilli(epoch2023 + 100_000)}
	m.fs = faultfs.New(m.mem, faultfs.Plan{})
	m.o = Options{FS: m.fs, Dir: "/d", Partition: topic.Partition{Topic: "t"}, Config: c,
		host: loghost.Options{OwnOnly: true}}
	m.wire()
	m.ok(m.mem.Mkdir("/d", 0o755))
	m.ok(m.mem.SyncDir("/"))
	m.ok(m.open())
	return m
}

func (m *machine) wire() {
	m.o.FS, m.o.host.Checkpoints = m.fs, m
	m.o.Now = func() time.Time { return m.now }
	m.o.Events = func(e Event) { m.events = append(m.events, e) }
}

// on returns a copy of the machine and its model with another file system.
func (m *machine) on(mem *vfs.Mem) *machine {
	n := *m
	n.mem, n.fs, n.l, n.events = mem, faultfs.New(mem, faultfs.Plan{}), nil, nil
	n.batches = slices.Clone(m.batches)
	n.wire()
	return &n
}

func (m *machine) ok(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// Record implements Checkpoints.
func (m *machine) Record(_ context.Context, _ topic.Partition, p Points) error {
	return vfs.Replace(m.fs, "/points", fmt.Appendf(nil, "%d %d %d", p.RecoveryPoint, p.LogStart, p.HighWatermark))
}

// points returns the recorded points.
func (m *machine) points() (p Points, err error) {
	b, err := vfs.ReadFile(m.fs, "/points", 100)
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err == nil {
		_, err = fmt.Sscanf(string(b), "%d %d %d", &p.RecoveryPoint, &p.LogStart, &p.HighWatermark)
	}
	return p, err
}

// open opens the log. If that meets damage, it checks that a second start gives the same verdict.
func (m *machine) open() error {
	m.t.Helper()
	cuts := len(m.eventsOf(EventTailCut))
	err := m.openOnce()
	if errors.Is(err, ErrCorrupt) || err == nil && len(m.eventsOf(EventTailCut)) > cuts {
		m.checkSecondStart(err)
	}
	return err
}

// openOnce removes the clean mark before it recovers the log, as a store does.
func (m *machine) openOnce() (err error) {
	if m.o.host.Points, err = m.points(); err != nil {
		return err
	}
	_, err = m.fs.Stat("/clean")
	m.o.host.Clean = err == nil
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	l, err := loadLog(m.o)
	if err != nil {
		return err
	}
	if m.o.host.Clean {
		err = m.fs.Remove("/clean")
	}
	// What was read may not be durable yet.
	if err = errors.Join(err, m.fs.SyncDir("/")); err != nil {
		return errors.Join(err, l.Abandon())
	}
	if _, err = owner.Inside(l).Recover(m.t.Context()); err == nil {
		err = m.Record(m.t.Context(), m.o.Partition, owner.Inside(l).Points())
	}
	if err != nil {
		return errors.Join(err, l.Abandon())
	}
	m.l = l
	return nil
}

// close closes the log cleanly.
func (m *machine) close() error {
	p, err := m.l.Close(m.t.Context())
	if err == nil {
		err = m.Record(m.t.Context(), m.o.Partition, p)
	}
	if err == nil {
		err = vfs.Replace(m.fs, "/clean", nil)
	}
	if err == nil {
		m.must, m.mustKill = len(m.batches), len(m.batches)
	}
	return err
}

func (m *machine) end() int64 { return nextOf(m.batches) }

func nextOf(batches []batch.Batch) int64 {
	if len(batches) == 0 {
		return 0
	}
	return batches[len(batches)-1].NextOffset()
}

// build returns the next batch of a history with plain and idempotent batches and three
// transactional producers, whose transactions overlap, are committed or aborted, and can be
// ongoing for long.
func (m *machine) build() (batch.Batch, *batch.Marker) {
	k := len(m.batches)
	cycle := k / 10
	ended := func(id int64, commit bool) (batch.Batch, *batch.Marker) {
		e := batch.Marker{Producer: batch.Producer{ID: id}, Commit: commit, CoordinatorEpoch: int32(cycle), Timestamp: epoch2023 + int64(k)}
		return batch.AppendMarker(nil, e), &e
	}
	switch k % 10 {
	case 1, 5:
		return m.data(10, k%4+1, false), nil
	case 2:
		return m.data(20, 2, true), nil
	case 4:
		return m.data(21, 1, true), nil
	case 7:
		return m.data(22, 3, true), nil
	case 6:
		return ended(20, cycle%2 == 1)
	case 8:
		return ended(21, false)
	case 9:
		if cycle%3 != 2 {
			return ended(22, cycle%3 == 1)
		}
	}
	return m.data(-1, k%3+1, false), nil
}

// data returns the next batch of a producer.
func (m *machine) data(id int64, n int, transactional bool) batch.Batch {
	k := len(m.batches)
	o := batch.Plain
	if id >= 0 {
		o.Producer, o.BaseSequence, o.Transactional = batch.Producer{ID: id}, 0, transactional
		for i := k - 1; i >= 0; i-- {
			if b := m.batches[i]; b.ProducerID() == id && !b.IsControl() {
				h := b.Header()
				o.BaseSequence = h.LastSequence() + 1
				break
			}
		}
	}
	var w batch.Builder
	w.Reset(nil, o)
	for i := range n {
		w.Add(epoch2023+int64(k*7919%50)*1000+int64(i), fmt.Appendf(nil, "%d", k), bytes.Repeat([]byte{byte(k)}, 20+k%5*30))
	}
	b, err := w.Finish()
	m.ok(err)
	return b
}

// append appends the next batch of the history. The model counts it as attempted even if it
// fails.
func (m *machine) append() error {
	b, marker := m.build()
	var g AppendOptions
	var err error
	if b.IsTransactional() && marker == nil {
		if g.Guard, _, err = m.l.Guard(b.Producer(), b.BaseSequence(), false); err != nil {
			return err
		}
	}
	stored := slices.Clone(b)
	stored.Stamp(m.end(), m.epoch)
	m.batches = append(m.batches, stored)
	var a Appended
	if marker != nil {
		a, err = m.l.AppendMarker(m.t.Context(), *marker, MarkerOptions{})
	} else {
		a, err = m.l.Append(m.t.Context(), b, g)
	}
	if err != nil {
		return err
	}
	if a.BaseOffset != stored.BaseOffset() || a.LastOffset != stored.LastOffset() || a.Duplicate {
		m.t.Errorf("appended at %+v, want %d", a, stored.BaseOffset())
	}
	m.mustKill = len(m.batches)
	if m.l.level() == DurabilityFsync {
		m.must = len(m.batches)
	}
	return nil
}

func (m *machine) appendMany(n int) error {
	for range n {
		if err := m.append(); err != nil {
			return err
		}
	}
	return nil
}

// checkpoint makes a checkpoint and records it.
func (m *machine) checkpoint() error {
	n := len(m.batches)
	p, err := m.l.Checkpoint(m.t.Context())
	if err == nil {
		m.must = n
		err = m.Record(m.t.Context(), m.o.Partition, p)
	}
	return err
}

func (m *machine) deleteRecords(offset int64) error {
	m.start[1] = max(m.start[1], offset)
	start, err := m.l.DeleteRecords(m.t.Context(), offset)
	if err == nil {
		if start != max(offset, m.start[0]) {
			m.t.Errorf("deleted up to %d, want %d", start, offset)
		}
		m.start[0] = max(m.start[0], offset)
	}
	return err
}

// truncate removes the model's n-th batch and all after it.
func (m *machine) truncate(n int) error {
	m.must, m.mustKill = min(m.must, n), min(m.mustKill, n)
	err := m.l.Truncate(m.t.Context(), nextOf(m.batches[:n]))
	if err == nil {
		m.batches = m.batches[:n]
	}
	return err
}

// follow updates the model after a restart. Appends that were only attempted may exist or not.
func (m *machine) follow(kill bool) {
	m.t.Helper()
	must := m.must
	if kill {
		must = m.mustKill
	}
	f := m.l.Frontiers()
	n := 0
	for n < len(m.batches) && m.batches[n].NextOffset() <= f.LogEnd {
		n++
	}
	if nextOf(m.batches[:n]) != f.LogEnd {
		m.t.Fatalf("the log ends at %d, where no batch does", f.LogEnd)
	}
	if n < must {
		m.t.Fatalf("%d batches of %d that were acknowledged are left: %+v", n, must, f)
	}
	m.batches, m.must, m.mustKill = m.batches[:n], n, n
	if f.LogStart < m.start[0] || f.LogStart > m.start[1] {
		m.t.Fatalf("log start %d, want %v", f.LogStart, m.start)
	}
	m.start = [2]int64{f.LogStart, f.LogStart}
	if epochs := m.l.Epochs(); len(epochs) > 0 {
		m.epoch = epochs[len(epochs)-1].Epoch
	}
}

// Files that a test changes while the log is closed.

// kill ends the process and continues with the file system that it leaves.
func (m *machine) kill() {
	m.t.Helper()
	if m.l != nil {
		_ = m.l.Abandon()
	}
	n := m.on(m.mem.KillClone())
	m.mem, m.fs, m.l = n.mem, n.fs, nil
	m.events = nil
	m.wire()
}

func (m *machine) read(name string) []byte {
	m.t.Helper()
	b, err := vfs.ReadFile(m.mem, "/d/"+name, 1<<30)
	m.ok(err)
	return b
}

func (m *machine) write(name string, content []byte) {
	m.t.Helper()
	m.ok(vfs.Replace(m.mem, "/d/"+name, content))
}

func (m *machine) remove(name string) {
	m.t.Helper()
	m.ok(m.mem.Remove("/d/" + name))
}

// files returns all files of the partition with their content.
func (m *machine) files() map[string]string {
	m.t.Helper()
	entries, err := m.mem.ReadDir("/d")
	m.ok(err)
	all := map[string]string{}
	for _, e := range entries {
		if e.IsDir() {
			all[e.Name()] = "directory"
			continue
		}
		all[e.Name()] = string(m.read(e.Name()))
	}
	return all
}

// names returns the files with a suffix, ascending.
func (m *machine) names(suffix string) (names []string) {
	for name := range m.files() {
		if strings.HasSuffix(name, suffix) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// eventsOf returns the events of a kind.
func (m *machine) eventsOf(k EventKind) (found []Event) {
	for _, e := range m.events {
		if e.Kind == k {
			found = append(found, e)
		}
	}
	return found
}

// forget removes the last n batches from the model, because a test removed them.
func (m *machine) forget(n int) {
	m.batches = m.batches[:len(m.batches)-n]
	m.must, m.mustKill = len(m.batches), len(m.batches)
}

// same compares the files with their earlier content.
func (m *machine) same(before map[string]string) {
	m.t.Helper()
	after := m.files()
	for name := range before {
		if after[name] != before[name] {
			m.t.Errorf("%s changed", name)
		}
	}
	for name := range after {
		if _, was := before[name]; !was {
			m.t.Errorf("%s was made", name)
		}
	}
}

// room is the write-ahead path of logs under test, as a store has it.
type room struct{ *wal.Manager }

// newRoom returns a room with so many bytes of memory and of journal.
func newRoom(t testing.TB, fs vfs.FS, memory, journal int64, manual bool) *room {
	t.Helper()
	const dir = "room"
	if err := fs.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return &room{wal.NewManager(wal.Options{FS: fs, Dir: dir, MemoryBytes: memory, MappedBytes: 256 << 10, JournalBytes: journal, Manual: manual})}
}

func (r *room) Writer(fsync bool) (*wal.Writer, error) {
	inUse := func() error { return nil }
	var err error
	if fsync {
		err = r.StartJournal([16]byte{}, inUse)
	} else {
		err = r.MapFile([16]byte{}, [16]byte{}, 1, false, inUse)
	}
	return r.Manager.Writer(fsync), err
}

func (r *room) Help()          {}
func (r *room) FreeJournal()   {}
func (r *room) Unblock() error { return nil }

// back opens the log again with workers, memory and a journal, until the test ends. A test
// that counts events must not call it.
func (b *bed) back() { b.backWith(8 << 20) }

// backWith is back with so many bytes of memory.
func (b *bed) backWith(memory int64) { b.backBy(newRoom(b.t, b.fs, memory, 8<<20, false)) }

// backBy is back with the given write-ahead path.
func (b *bed) backBy(r *room) {
	b.t.Helper()
	if _, err := b.l.Close(b.t.Context()); err != nil {
		b.t.Fatal(err)
	}
	w := NewWorkers(1)
	b.o.Workers, b.o.host.Backing, b.o.Events, b.o.host.Files = w, r, nil, segment.NewFiles(100, 100)
	b.open()
	b.t.Cleanup(func() {
		w.Close()
		_ = b.l.Abandon()
		_, _ = r.Manager.Close()
	})
}

// eitherWay runs a test on a log whose appends go straight into its files, and on one with
// write buffer and journal.
func eitherWay(t *testing.T, c Config, test func(t *testing.T, b *bed)) {
	t.Run("files", func(t *testing.T) { test(t, newDirectBed(t, c)) })
	t.Run("journal", func(t *testing.T) {
		b := newDirectBed(t, c)
		b.back()
		test(t, b)
	})
}

// opener is one of the two ways to get a log without a store.
type opener func(dir string, o Options) (*Log, error)

func loadAndRecover(dir string, o Options) (*Log, error) {
	if err := o.FS.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	if err := o.FS.SyncDir(filepath.Dir(dir)); err != nil {
		return nil, err
	}
	o.Dir = dir
	l, err := loadLog(o)
	if err == nil && !o.ReadOnly {
		_, err = owner.Inside(l).Recover(context.Background())
	}
	return l, err
}

// lone is a log without a store in the directory "d", whose records have their offsets as values.
type lone struct {
	*testing.T
	opener opener
	mem    *vfs.Mem
	config Config
}

// eachOpener runs a test with Open, and with Load and Recover. A segment takes ten records.
func eachOpener(t *testing.T, test func(t *lone)) {
	for name, o := range map[string]opener{"Open": Open, "Load": loadAndRecover} {
		t.Run(name, func(t *testing.T) {
			test(&lone{T: t, opener: o, mem: vfs.NewMem(), config: Config{SegmentBytes: 10 * int64(len(numbered(0)))}})
		})
	}
}

func numbered(offset int64) batch.Batch { return plain(1, fmt.Sprintf("%04d", offset)) }

func (t *lone) ok(err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (t *lone) try() (*Log, error) { return t.opener("d", Options{FS: t.mem, Config: t.config}) }

func (t *lone) open() *Log {
	t.Helper()
	l, err := t.try()
	t.ok(err)
	t.Cleanup(func() { _ = l.Abandon() })
	return l
}

// fill appends records until the log ends at end.
func (t *lone) fill(l *Log, end int64) *Log {
	t.Helper()
	for offset := l.Frontiers().LogEnd; offset < end; offset++ {
		_, err := l.Append(t.Context(), numbered(offset), AppendOptions{})
		t.ok(err)
	}
	return l
}

func (t *lone) delete(l *Log, below int64) *Log {
	t.Helper()
	_, err := l.DeleteRecords(t.Context(), below)
	t.ok(err)
	return l
}

func (t *lone) close(l *Log) Points {
	t.Helper()
	p, err := l.Close(t.Context())
	t.ok(err)
	return p
}

func (t *lone) losePower() { t.mem = t.mem.CrashClone(vfs.CrashOptions{}) }

// values reads the whole log, up to the first error.
func values(l *Log) (found []int64, err error) {
	var records batch.Records
	defer records.Close()
	for at := l.Frontiers().LogStart; at < l.Frontiers().HighWatermark; {
		f, err := l.Read(at, ReadOptions{})
		if err != nil {
			return found, err
		}
		for b := range f.Batches() {
			for records.Reset(b); records.Next(); {
				n, _ := strconv.ParseInt(string(records.Record().Value), 10, 64)
				found = append(found, n)
			}
		}
		at = f.NextOffset()
		f.Close()
	}
	return found, nil
}

func offsetsBetween(from, to int64) (all []int64) {
	for offset := from; offset < to; offset++ {
		all = append(all, offset)
	}
	return all
}

func (t *lone) want(l *Log, from, to int64) *Log {
	t.Helper()
	if got, err := values(l); err != nil || !slices.Equal(got, offsetsBetween(from, to)) {
		t.Fatalf("the log has %v (%v), want the records from %d to %d", got, err, from, to-1)
	}
	return l
}

// files returns the content of the files in the log's directory.
func (t *lone) files() map[string]string {
	t.Helper()
	entries, err := t.mem.ReadDir("d")
	t.ok(err)
	all := map[string]string{}
	for _, e := range entries {
		content, err := vfs.ReadFile(t.mem, filepath.Join("d", e.Name()), 64<<20)
		t.ok(err)
		all[e.Name()] = string(content)
	}
	return all
}

func (t *lone) change(base int64, do func(vfs.File) error) {
	t.Helper()
	f, err := t.mem.OpenFile(filepath.Join("d", segment.FileName(base, segment.KindLog)), os.O_RDWR, 0)
	t.ok(err)
	t.ok(errors.Join(do(f), f.Close()))
}

// damageRecord changes the last byte of the value of a record.
func (t *lone) damageRecord(offset int64) {
	t.change(offset-offset%10, func(f vfs.File) error {
		_, err := f.WriteAt([]byte{'x'}, (offset%10+1)*int64(len(numbered(0)))-2)
		return err
	})
}

func (t *lone) removeSegment(base int64) {
	for name := range t.files() {
		if n, ok := segment.ParseName(name); ok && n.Offset == base && n.Kind != segment.KindSnapshot {
			t.ok(t.mem.Remove(filepath.Join("d", name)))
		}
	}
}
