package stress

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/units"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

var (
	duration = flag.Duration("stress.duration", sample.Size(5*time.Second, 2*time.Second),
		"how long to run on memory, and as long on disk")
	fallbackTime = flag.Duration("stress.fallbacks", 0, "how long TestFallbacks runs without each feature")
	limit        = flag.Duration("stress.limit", 30*time.Second, "how long an operation may make no progress")
)

// lifetime is how long the store is open before it is closed and opened again.
const lifetime = 1500 * time.Millisecond

func init() {
	rig.PortionFlag(flag.CommandLine)
	rig.OverlapFlag(flag.CommandLine)
}

// machineCores is the number of processors with which the tests have started.
var machineCores = runtime.GOMAXPROCS(0)

// forceCores gives the process many cores, unless cutBytes is 0.
func forceCores(cutBytes int64) {
	if cutBytes > 0 {
		runtime.GOMAXPROCS(rig.ManyCores)
	} else {
		runtime.GOMAXPROCS(machineCores)
	}
}

func TestStress(t *testing.T) {
	defer forceCores(0)
	t.Run("memory", func(t *testing.T) { stress(t, vfs.NewMem(), "data", *duration) })
	t.Run("disk", func(t *testing.T) { stress(t, vfs.Machine(), t.TempDir(), *duration) })
}

// TestFallbacks runs on the disk once without each optional feature of the system, and once without all of them.
func TestFallbacks(t *testing.T) {
	if *fallbackTime == 0 {
		t.Skip("set -stress.fallbacks, or run make stress-fallbacks")
	}
	defer forceCores(0)
	defer vfs.ForceMissing()
	without := func(name string, features ...vfs.Feature) {
		t.Run(name, func(t *testing.T) {
			vfs.ForceMissing(features...)
			stress(t, vfs.Machine(), t.TempDir(), *fallbackTime)
		})
	}
	for _, feature := range vfs.Features {
		without(string(feature), feature)
	}
	without("all", vfs.Features...)
}

func stress(t *testing.T, fs vfs.FS, dir string, d time.Duration) {
	r := newRun(fs, dir)
	if err := r.until(d); err != nil {
		t.Fatal(err)
	}
	t.Log(r.summary())
}

// run is a stress test on one directory.
type run struct {
	fs    *faultfs.FS
	tuned vfs.FS   // fs, with the tuning of the open store
	mem   *vfs.Mem // below fs; nil on disk
	dir   string
	watch *watch

	writers     []*writer
	producers   []*producer
	transactors []*transactor
	updater     updater

	working sync.RWMutex           // read-locked by each operation, locked by a pause
	failing atomic.Pointer[string] // path prefix of the log whose next write fails
	closing atomic.Bool
	slow    atomic.Int64 // maximum duration of a sync, in ns
	pauses  int
	failed  chan error // has the first error

	mu   sync.Mutex
	done map[string]int // successful operations, by kind
}

func newRun(fs vfs.FS, dir string) *run {
	r := &run{dir: dir, watch: newWatch(*limit), failed: make(chan error, 1), done: map[string]int{}}
	if r.mem, _ = fs.(*vfs.Mem); r.mem != nil {
		r.mem.SetWindows()
	}
	r.updater.values = map[string][]string{}
	r.fs = faultfs.New(fs, faultfs.Plan{Hook: r.hook})
	for i := range writers {
		r.writers = append(r.writers, newWriter(r, i))
	}
	for i := range 2 {
		r.producers = append(r.producers, &producer{run: r, name: fmt.Sprintf("producer %d", i)})
	}
	for i := range 3 {
		r.transactors = append(r.transactors, newTransactor(r, i))
	}
	return r
}

// hook delays syncs of the journal, like a device, and makes one write to a chosen log fail.
func (r *run) hook(op faultfs.Op) error {
	switch op.Kind {
	case faultfs.Sync:
		if slow := r.slow.Load(); slow > 0 && strings.HasSuffix(op.Name, "oncelog.journal") {
			time.Sleep(time.Duration(slow))
		}
	case faultfs.Write:
		if name := r.failing.Load(); name != nil && strings.HasPrefix(op.Name, *name) && strings.HasSuffix(op.Name, ".log") && r.failing.CompareAndSwap(name, nil) {
			return syscall.EIO
		}
	}
	return nil
}

// fail records the first error, which ends the run.
func (r *run) fail(err error) {
	select {
	case r.failed <- err:
	default:
	}
}

// until runs for the given time, checks the content, and returns the first error.
func (r *run) until(d time.Duration) error {
	done := make(chan struct{})
	go func() { // leaks if an operation does not return
		defer close(done)
		for begun := time.Now(); time.Since(begun) < d && len(r.failed) == 0; {
			r.runStore(lifetime)
		}
		if len(r.failed) == 0 {
			r.check()
		}
	}()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case err := <-r.failed:
			return err
		case <-tick.C:
			if err := r.watch.stalled(); err != nil {
				return err
			}
		case <-done:
			select {
			case err := <-r.failed:
				return err
			default:
				return nil
			}
		}
	}
}

func (r *run) summary() string {
	return fmt.Sprintf("%d pauses, done: %v", r.pauses, r.done)
}

// tune sets the rare paths that the next store and its copies take.
func (r *run) tune(tuning vfs.Tuning) {
	forceCores(tuning.CutBytes)
	if r.mem != nil {
		r.mem.SetTuning(tuning)
		r.tuned = r.fs
	} else {
		r.tuned = vfs.Tuned(r.fs, tuning)
	}
}

// open opens the store with small limits, so that operations have to wait for space.
func (r *run) open(maintenance time.Duration) *oncelog.Store {
	a := r.watch.join("Open")
	defer r.watch.leave(a)
	a.begin()
	r.tune(rig.Tuning(rand.Uint64()))
	o := oncelog.Options{
		FS: r.tuned, SegmentBytes: segmentBytes, MemoryBytes: 2 << 20, JournalBytes: 1 << 20, TailBytes: 256 << 10,
		CheckpointInterval: maintenance, RetentionInterval: 50 * maintenance, CheckpointBytes: 1 << 20,
		Compaction: oncelog.CompactionOptions{Interval: 500 * maintenance, MapBytes: 1 << 10},
	}
	if rand.IntN(4) == 0 { // Large batches go through the write buffer only if it is large too.
		o.MemoryBytes, o.JournalBytes = 16<<20, 16<<20
	}
	if rand.IntN(2) == 0 { // Each round of timed checkpoints flushes the journal, which hides a lost wake-up.
		o.CheckpointInterval = time.Hour
	}
	store, err := oncelog.Open(r.dir, o)
	if err != nil {
		r.fail(fmt.Errorf("open: %w", err))
		return nil
	}
	return store
}

// runStore opens the store, runs all operations, and closes it during them.
func (r *run) runStore(d time.Duration) {
	r.slow.Store(int64([]time.Duration{0, time.Millisecond, 6 * time.Millisecond}[rand.IntN(3)]))
	units.Trust() // No program would mean an interval that is this short.
	store := r.open(20 * time.Microsecond)
	if store == nil {
		return
	}
	if err := r.topics(store); err != nil {
		r.fail(err)
		return
	}
	var work sync.WaitGroup
	for _, w := range r.writers {
		work.Go(func() { r.loop(w.name, func() error { return w.step(store) }) })
	}
	for name, operation := range r.operations(store) {
		work.Go(func() { r.loop(name, operation) })
	}
	for begun := time.Now(); time.Since(begun) < d && len(r.failed) == 0; {
		time.Sleep(50 * time.Millisecond)
		r.pause(store)
	}
	a := r.watch.join("Close")
	defer r.watch.leave(a)
	a.begin()
	r.closing.Store(true) // from now on ErrClosed ends each loop
	defer r.closing.Store(false)
	if err := store.Close(context.Background()); err != nil && !errors.Is(err, oncelog.ErrLatched) {
		r.fail(fmt.Errorf("close: %w", err))
	}
	work.Wait() // every operation returns ErrClosed
}

// loop calls step until the store is closed.
func (r *run) loop(name string, step func() error) {
	a, done := r.watch.join(name), 0
	defer func() {
		r.watch.leave(a)
		r.mu.Lock()
		defer r.mu.Unlock()
		kind, _, _ := strings.Cut(name, " of ")
		r.done[kind] += done
	}()
	for len(r.failed) == 0 {
		r.working.RLock()
		a.begin()
		err := step()
		a.end(err)
		r.working.RUnlock()
		switch {
		case errors.Is(err, oncelog.ErrClosed) && r.closing.Load():
			return
		case err == nil:
			done++
		case r.mem != nil && errors.Is(err, oncelog.ErrFault): // see scanWithFault
		case !isExpected(err):
			r.fail(fmt.Errorf("%s: %w", name, err))
			return
		}
	}
}

// isExpected reports whether an operation may return the error in this test.
func isExpected(err error) bool {
	for _, expected := range []error{
		context.DeadlineExceeded, oncelog.ErrClosed /* of a log that is reopened */, oncelog.ErrOutcomeUnknown, oncelog.ErrLatched, oncelog.ErrTruncated, oncelog.ErrOffsetOutOfRange, oncelog.ErrUnknownPartition,
	} {
		if errors.Is(err, expected) {
			return true
		}
	}
	return false
}

// bursts is how often the writers append together in a pause.
const bursts = 20

// pause stops all other operations and lets the writers append one batch each, several times.
// Then no other operation can hide a lost wake-up of the last ones.
func (r *run) pause(store *oncelog.Store) {
	r.working.Lock()
	defer r.working.Unlock()
	r.pauses++
	for range bursts {
		var burst sync.WaitGroup
		for _, w := range r.writers[rand.IntN(len(r.writers)):] {
			burst.Go(func() {
				a := r.watch.join(w.name + " in a pause")
				defer r.watch.leave(a)
				a.begin()
				if err := w.send(context.Background(), store, w.partitions[rand.IntN(len(w.partitions))]); err != nil && !isExpected(err) {
					r.fail(fmt.Errorf("%s in a pause: %w", w.name, err))
				}
			})
		}
		burst.Wait()
	}
}

// within returns a context that sometimes ends after a short time.
func within() (context.Context, context.CancelFunc) {
	if rand.IntN(4) > 0 {
		return context.Background(), func() {}
	}
	return context.WithTimeout(context.Background(), time.Duration(rand.Int64N(int64(3*time.Millisecond))))
}
