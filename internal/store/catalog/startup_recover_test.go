package catalog

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// life is a program that uses a directory step by step, and remembers what was acknowledged.
// Tests stop it at every file operation.
type life struct {
	fs       vfs.FS
	c        *Catalog
	exist    map[string]bool              // topics that exist or were deleted, as acknowledged; missing: unknown
	appended map[topic.Partition][]string // acknowledged values
	n        int
	death    *death // nil: it is not stopped
}

// death ends a program at a file operation.
type death struct {
	mem   *vfs.Mem
	dead  atomic.Bool // set before left is made: the program ignores later results
	mu    sync.Mutex
	grace int      // how many more operations succeed; negative: all
	left  *vfs.Mem // what the program leaves; nil: it is running
}

var errDied = errors.New("died")

// hook stops the program. Of operations on other goroutines that are in progress, left has all
// or nothing.
func (d *death) hook(faultfs.Op) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.left == nil && d.grace == 0 {
		d.dead.Store(true)
		d.left = d.mem.KillClone()
	}
	d.grace--
	if d.left != nil {
		return errDied
	}
	return nil
}

// after lets the program end after n more operations, or never if n is negative.
func (d *death) after(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.grace = n
}

// dieAt returns a file system for a program that ends at operation n, or never if n is negative.
func dieAt(mem *vfs.Mem, n int) (vfs.FS, *death) {
	d := &death{mem: mem, grace: n}
	return faultfs.New(mem, faultfs.Plan{Hook: d.hook}), d
}

// heard returns err, or errDied if the program had ended before.
func (l *life) heard(err error) error {
	if err == nil && l.death != nil && l.death.dead.Load() {
		return errDied
	}
	return err
}

// step is a step of a life.
type step struct {
	name string
	do   func(l *life) error // returns the first error
}

var steps = []step{
	{"open", func(l *life) (err error) { l.c, err = Open(on(l.fs)); return err }},
	{"create a", func(l *life) error { return l.create("a", TopicConfig{Partitions: 2, SegmentBytes: 1000}) }},
	{"append a", func(l *life) error { return l.append(at("a", 1), 28) }}, // fills two segments up to the last record
	{"close", func(l *life) error { return l.c.Close(context.Background()) }},
	{"open again", func(l *life) (err error) { l.c, err = Open(on(l.fs)); return err }},
	{"grow a", func(l *life) error { return l.c.AddPartitions(context.Background(), "a", 3) }},
	{"append a-2", func(l *life) error { return l.append(at("a", 2), 3) }},
	{"create b", func(l *life) error { return l.create("b", TopicConfig{Durability: log.DurabilityOS}) }},
	{"append b", func(l *life) error { return l.append(at("b", 0), 3) }},
	{"alter b", func(l *life) error {
		return l.c.AlterTopic(context.Background(), "b", TopicConfig{Durability: log.DurabilityFsync})
	}},
	{"delete records", func(l *life) error {
		log, err := l.c.Partition(at("a", 1))
		if err != nil {
			return err
		}
		_, err = log.DeleteRecords(context.Background(), 20)
		if err = l.heard(err); err == nil {
			l.appended[at("a", 1)] = l.appended[at("a", 1)][20:]
		}
		return err
	}},
	{"append a, rolled at the recovery point", func(l *life) error { return l.append(at("a", 1), 3) }},
	{"delete a", func(l *life) error { return l.delete("a") }},
	{"create a again", func(l *life) error { return l.create("a", TopicConfig{Partitions: 2}) }},
	{"append a again", func(l *life) error { return l.append(at("a", 1), 2) }},
	{"close again", func(l *life) error { return l.c.Close(context.Background()) }},
}

func (l *life) create(name string, config TopicConfig) error {
	delete(l.exist, name)
	err := l.heard(l.c.CreateTopic(context.Background(), name, config))
	if err == nil {
		l.exist[name] = true
	}
	return err
}

func (l *life) delete(name string) error {
	delete(l.exist, name)
	for tp := range l.appended {
		if tp.Topic == name {
			delete(l.appended, tp)
		}
	}
	err := l.heard(l.c.DeleteTopic(context.Background(), name))
	if err == nil {
		l.exist[name] = false
	}
	return err
}

func (l *life) append(tp topic.Partition, n int) error {
	for range n {
		v := fmt.Sprint(l.n)
		l.n++
		_, err := appendTo(l.c, tp, record(v))
		if err = l.heard(err); err != nil {
			return err
		}
		l.appended[tp] = append(l.appended[tp], v)
	}
	return nil
}

// newLife returns a program that has not yet opened its directory. d may be nil.
func newLife(fsys vfs.FS, d *death) *life {
	return &life{fs: fsys, death: d, exist: map[string]bool{}, appended: map[topic.Partition][]string{}}
}

// run performs steps until one fails, and returns its name, or "" if none did.
func (l *life) run(steps []step) (string, error) {
	for _, s := range steps {
		if err := l.heard(s.do(l)); err != nil {
			return s.name, err
		}
	}
	return "", nil
}

// check opens what the program left, and compares it with what was acknowledged. failed is the
// step that was in progress, whose effect may be there or not. power is set if unsynced data
// is lost.
func (l *life) check(t *testing.T, what string, fsys vfs.FS, failed string, power bool) {
	t.Helper()
	c, err := Open(on(fsys))
	if err != nil {
		t.Errorf("%s: %v", what, err)
		return
	}
	defer func() {
		if err := c.Close(context.Background()); err != nil {
			t.Errorf("%s: %v", what, err)
		}
		if !exists(fsys, checkpoint.CleanShutdownFile) {
			t.Errorf("%s: no clean mark", what)
		}
	}()
	topics := map[string]TopicInfo{}
	for _, info := range c.Topics() {
		topics[info.Name] = info
		if info.Foreign {
			t.Errorf("%s: topic %q is taken for a foreign one", what, info.Name)
		}
	}
	for name, want := range l.exist {
		if _, got := topics[name]; got != want {
			t.Errorf("%s: topic %q exists: %v, want %v", what, name, got, want)
		}
	}
	for name := range topics {
		if _, known := l.exist[name]; !known && failed != "create "+name && failed != "create "+name+" again" && failed != "delete "+name {
			t.Errorf("%s: topic %q has come from nowhere", what, name)
		}
	}
	for _, p := range c.all() {
		if p.err != nil {
			t.Errorf("%s: %s refuses: %v", what, p.Partition, p.err)
			continue
		}
		got, want := values(t, c, p.Partition), l.appended[p.Partition]
		if power && p.Topic == "b" && failed != "" {
			want = nil // it had level OS, and when the level changed is not known
		}
		if failed == "delete a" && p.Topic == "a" {
			continue
		}
		if failed == "delete records" && len(got) < len(want) {
			want = want[len(want)-len(got):]
		}
		if len(got) < len(want) || !slices.Equal(got[:len(want)], want) {
			t.Errorf("%s: %s holds %v, want %v", what, p.Partition, got, want)
		}
		if len(got) > len(want)+1 && !(power && p.Topic == "b") {
			t.Errorf("%s: %s holds %v, and only %v was ever appended", what, p.Partition, got, want)
		}
		mustAppend(t, c, p.Partition, "alive")
	}
}

// The program is killed at every file operation; then the power fails, and any part of what
// was not synced survives. Nothing acknowledged is lost, and nothing deleted comes back.
func TestKill_EveryOperation(t *testing.T) {
	sample.Slow(t)
	// The number of operations varies, because workers may run late and find less to do. They are
	// counted from the start of each step, so that this cannot skip a short step.
	const spare = 20
	kills := 0
	for i, s := range steps {
		before := kills
		for n, lived := 0, 0; lived < spare && !t.Failed(); n++ {
			l := newLife(dieAt(newMem(t), -1))
			if failed, err := l.run(steps[:i]); err != nil {
				t.Fatalf("%s: %v", failed, err)
			}
			l.death.after(n)
			_, err := l.run(steps[i : i+1])
			l.death.after(-1)
			if l.c != nil {
				l.c.Close(context.Background())
			}
			if l.death.left == nil {
				if err != nil {
					t.Fatalf("%s: %v", s.name, err)
				}
				lived++
				continue
			}
			if kills++; !sample.Skips(kills, 7) {
				l.checkRemains(t, fmt.Sprintf("operation %d of %q (%v)", n, s.name, err), s.name, uint64(kills))
			}
		}
		if kills == before && !t.Failed() {
			t.Errorf("nothing was stopped in %q", s.name)
		}
	}
}

// checkRemains checks what a killed program has left, with and without a loss of power.
func (l *life) checkRemains(t *testing.T, what, failed string, seed uint64) {
	t.Helper()
	killed := l.death.left
	l.check(t, "killed at "+what, killed.KillClone(), failed, false)
	l.check(t, "power lost at "+what, killed.CrashClone(vfs.CrashOptions{}), failed, true)
	r := rand.New(rand.NewPCG(seed, 1))
	for range 6 {
		l.check(t, "power lost in part at "+what, killed.CrashClone(vfs.CrashOptions{Rand: r, KeepUnsynced: r.Float64(), Tear: true}), failed, true)
	}
}

// One operation fails. The program continues, or gives up the step. What was acknowledged is
// there when the directory is opened again.
func TestFailure_EveryOperation(t *testing.T) {
	sample.Slow(t)
	for n := 0; ; n++ {
		mem := newMem(t)
		fsys := faultfs.New(mem, faultfs.FailNth(n, nil))
		l := newLife(fsys, nil)
		failed, err := l.run(steps)
		fired := fsys.Fired()
		fsys.SetPlan(faultfs.Plan{})
		if l.c != nil {
			l.c.Close(context.Background())
		}
		l.check(t, fmt.Sprintf("operation %d failed in %q (%v)", n, failed, err), mem.KillClone(), failed, false)
		l.check(t, fmt.Sprintf("operation %d failed in %q (%v), power lost", n, failed, err), mem.CrashClone(vfs.CrashOptions{}), failed, true)
		if !fired || t.Failed() {
			break
		}
	}
}

// The program is killed during recovery, several times: the last recovery restores everything.
func TestKill_DuringRecovery(t *testing.T) {
	sample.Slow(t)
	mem := newMem(t)
	filled(t, mem)
	c := mustOpen(t, on(mem))
	for _, p := range c.all() {
		mustAppend(t, c, p.Partition, "unclean")
	}
	left := mem.KillClone()
	for n := 0; ; n++ {
		fsys, death := dieAt(left, n)
		c, err := Open(on(fsys))
		lived := !death.dead.Load()
		if err == nil {
			c.Close(context.Background()) // may be killed too
		} else if lived {
			t.Fatal(err)
		}
		if death.left != nil {
			left = death.left
		}
		if lived {
			break
		}
	}
	c = mustOpen(t, on(left))
	for _, p := range c.all() {
		if got, want := values(t, c, p.Partition), append(numbers(100), "unclean"); !slices.Equal(got, want) {
			t.Errorf("%s holds %v", p.Partition, got)
		}
	}
}

// A crash after the directory was read and before the end of recovery must not be taken for a
// clean stop (FR-F2).
func TestOpen_RemovesCleanMarkFirst(t *testing.T) {
	mem := newMem(t)
	filled(t, mem)
	var writes atomic.Int32
	fsys := faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		switch op.Kind {
		case faultfs.Write, faultfs.Rename, faultfs.Truncate, faultfs.Allocate, faultfs.Remove:
		default:
			return nil
		}
		if op.Name == dataDir+"/"+datadir.LockFile || op.Name == dataDir+"/"+checkpoint.CleanShutdownFile {
			return nil
		}
		writes.Add(1)
		if exists(mem.CrashClone(vfs.CrashOptions{}), checkpoint.CleanShutdownFile) {
			t.Errorf("%s of %s while a power loss would bring the mark back", op.Kind, op.Name)
		}
		return errDied
	}})
	c, err := Open(on(fsys))
	if err == nil {
		mustCreateFails(t, c)
		c.Close(context.Background())
	}
	if writes.Load() == 0 {
		t.Error("nothing was written")
	}
	// Now the end of the log is damaged: recovery runs, since the stop was not clean.
	left := mem.KillClone()
	put(t, left, checkpoint.RecoveryPointFile, "0\n3\na 0 1000\na 1 0\nb 0 0\n") // beyond the end of a-0, which limits it
	size := len(tree(t, left, dataDir)[dataDir+"/"+lastSegment(t, left, "b-0")])
	flip(t, left, lastSegment(t, left, "b-0"), int64(size-1))
	var reported events
	o := on(left)
	o.Events = reported.add
	c = mustOpen(t, o)
	if got := values(t, c, at("b", 0)); !slices.Equal(got, numbers(99)) {
		t.Errorf("%d records, want the 99 before the damage", len(got))
	}
	if got := reported.of(storage.EventTailCut); len(got) != 1 || got[0].Partition != at("b", 0) || got[0].From != 99 {
		t.Errorf("reported %+v", got)
	}
	if got := reported.of(storage.EventPointBeyondEnd); len(got) != 1 || got[0].Partition != at("a", 0) {
		t.Errorf("reported %+v", got)
	}
}

func mustCreateFails(t *testing.T, c *Catalog) {
	t.Helper()
	if err := c.CreateTopic(context.Background(), "x", TopicConfig{}); err == nil {
		t.Error("created on a file system that fails")
	}
}

// The disk has a slot of oncelog.tail with the batch, although the partition's log no longer appends to that file.
func TestTruncate_BatchOfEarlierWriterStaysRemoved(t *testing.T) {
	tp := at("a", 0)
	for name, change := range map[string]func(*testing.T, *Catalog, *faultfs.FS) error{
		"reopened": func(t *testing.T, c *Catalog, fsys *faultfs.FS) error {
			fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Sync}, Forever: true}}})
			if c.Sync(t.Context()) == nil {
				t.Fatal("no sync has failed")
			}
			fsys.SetPlan(faultfs.Plan{})
			return c.Reopen(t.Context(), tp)
		},
		"with fsync durability": func(t *testing.T, c *Catalog, _ *faultfs.FS) error {
			return c.AlterTopic(t.Context(), "a", TopicConfig{Durability: log.DurabilityFsync})
		},
	} {
		t.Run(name, func(t *testing.T) {
			mem := newMem(t)
			fsys := faultfs.New(mem, faultfs.Plan{})
			o := on(fsys)
			o.Manual, o.Log.Replicated = true, true
			c := mustOpen(t, o)
			mustCreate(t, c, "a", TopicConfig{Durability: log.DurabilityOS})
			_, err := mustLog(t, c, "a", 0).Append(t.Context(), record("removed"), log.AppendOptions{NoWait: true})
			mem.WriteBack(vfs.CrashOptions{Rand: rand.New(rand.NewPCG(1, 1)), KeepUnsynced: 1})
			err = errors.Join(err, change(t, c, fsys))
			if err := errors.Join(err, mustLog(t, c, "a", 0).Truncate(t.Context(), 0)); err != nil {
				t.Fatal(err)
			}

			o.Log.FS = mem.CrashClone(vfs.CrashOptions{})
			if end := mustLog(t, mustOpen(t, o), "a", 0).Frontiers().LogEnd; end != 0 {
				t.Errorf("after a power loss, the truncated log ends at %d", end)
			}
		})
	}
}
