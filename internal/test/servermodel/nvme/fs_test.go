package nvme

import (
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
)

const micro = time.Microsecond

// roundCosts makes the times easy to compute by hand: a block takes 1 µs on the drive, and a commit 70 µs.
var roundCosts = Costs{
	GBps: 4.096, Latency: 20 * micro, Flush: 30 * micro,
	Direct: Cost{Call: 10 * micro}, Overwrite: Cost{Call: 3 * micro}, Extend: Cost{Call: 4 * micro}, Submit: Cost{Call: 5 * micro},
	Hash: Cost{Byte: 2000.0 / blockBytes}, Sync: 9 * micro, Metadata: 20 * micro,
	Tick: micro,
}

// rig is a file system with the clock of a synctest bubble.
type rig struct {
	*FS
	t *testing.T
}

func withRig(t *testing.T, costs Costs, test func(r rig)) {
	synctest.Test(t, func(t *testing.T) { test(rig{NewFS(costs), t}) })
}

func (r rig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Error(err)
	}
}

func (r rig) create(name string) vfs.File {
	r.t.Helper()
	f, err := r.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		r.t.Fatal(err)
	}
	return f
}

// stored returns a file with 256 durable blocks, and leaves the drive idle.
func (r rig) stored(name string) vfs.File {
	f := r.create(name)
	r.write(f, 0, 256)
	r.check(f.Sync())
	return f
}

func (r rig) write(f vfs.File, block, blocks int64) {
	_, err := f.WriteAt(make([]byte, blocks*blockBytes), block*blockBytes)
	r.check(err)
}

// takes starts the calls together, and checks the times at which they end, in any order.
func (r rig) takes(what string, want []time.Duration, calls ...func()) {
	r.t.Helper()
	began := time.Now()
	got := make([]time.Duration, len(calls))
	var all sync.WaitGroup
	for i, call := range calls {
		all.Go(func() {
			call()
			got[i] = time.Since(began)
		})
	}
	all.Wait()
	slices.Sort(got)
	if !slices.Equal(got, want) {
		r.t.Errorf("%s: took %v, want %v", what, got, want)
	}
}

func micros(all ...time.Duration) []time.Duration {
	for i := range all {
		all[i] *= micro
	}
	return all
}

func TestFS_CachedWrites(t *testing.T) {
	withRig(t, roundCosts, func(r rig) {
		var f vfs.File
		sync := func() { r.check(f.Datasync()) }
		r.takes("creation", micros(20), func() { f = r.create("a") })
		r.takes("new pages", micros(4), func() { r.write(f, 0, 8) })
		r.takes("sync with a commit", micros(9+5+8+20+70), sync)
		r.takes("clean sync", micros(9+30), sync)
		r.takes("cached pages", micros(3), func() { r.write(f, 0, 2) })
		r.write(f, 1, 2)
		r.write(f, 6, 1)
		r.takes("sync of four distinct blocks", micros(9+5+4+20+30), sync)
		_, err := f.WriteAt([]byte{1}, 0)
		r.check(err)
		r.takes("sync of one byte, which is a whole block", micros(9+5+1+20+30), sync)

		r.check(f.Truncate(0))
		r.takes("pages after a truncation", micros(4), func() { r.write(f, 0, 1) })
	})
}

func TestFS_PartialSyncs(t *testing.T) {
	withRig(t, roundCosts, func(r rig) {
		f := r.stored("a")
		r.write(f, 0, 100)
		r.takes("start of 60 blocks", micros(5), func() { r.check(vfs.StartSync(f, 20*blockBytes, 60*blockBytes)) })
		r.takes("sync of 20 blocks behind them", micros(60+20+20+30), func() { r.check(vfs.SyncRange(f, 0, 50*blockBytes)) })
		r.takes("sync of the last 20 blocks", micros(9+5+20+20+30), func() { r.check(f.Sync()) })
	})
}

func TestFS_DirectWritesShareTheDrive(t *testing.T) {
	withRig(t, roundCosts, func(r rig) {
		r.stored("a")
		f := vfs.OpenDirect(r.FS, "a")
		write := func() { r.write(f, 0, 16) }
		r.takes("three writes", micros(10+16+20, 10+32+20, 10+48+20), write, write, write)
		sync := func() { r.check(f.Datasync()) }
		r.takes("two flushes", micros(9+30, 9+30), sync, sync)
	})
}

func TestFS_LargeWriteOverlapsItsCommands(t *testing.T) {
	costs := roundCosts
	costs.Direct.Byte = 32_000.0 / commandBytes
	withRig(t, costs, func(r rig) {
		r.stored("a")
		f := vfs.OpenDirect(r.FS, "a")
		r.takes("four commands", micros(10+32+4*64+20), func() { r.write(f, 0, 256) })
	})
}

func TestFS_JournalIsHashedInOrder(t *testing.T) {
	withRig(t, roundCosts, func(r rig) {
		r.stored("oncelog.journal.tmp")
		r.takes("rename", micros(20), func() { r.check(r.Rename("oncelog.journal.tmp", "oncelog.journal")) })
		f := vfs.OpenDirect(r.FS, "oncelog.journal")
		write := func() { r.write(f, 0, 16) }
		r.takes("three runs", micros(32+10+16+20, 64+10+16+20, 96+10+16+20), write, write, write)
		r.takes("sync without a commit", micros(9+30), func() { r.check(f.Datasync()) })
	})
}

func TestFS_CommitsAreShared(t *testing.T) {
	withRig(t, roundCosts, func(r rig) {
		after := func(d time.Duration) func() {
			return func() {
				time.Sleep(d)
				r.check(r.SyncDir("/"))
			}
		}
		r.takes("four callers", micros(70, 140, 140, 210), after(0), after(10*micro), after(60*micro), after(80*micro))
	})
}

func TestFS_DiscardsOnlyBulkData(t *testing.T) {
	withRig(t, roundCosts, func(r rig) {
		r.check(r.Mkdir("t-0", 0o755))
		r.check(r.Mkdir("__transaction_state-0", 0o755))
		for name, want := range map[string]byte{"oncelog.journal": 0, "t-0/0.log": 0, "t-0/0.index": 7, "__transaction_state-0/0.log": 7} {
			f := r.create(name)
			_, err := f.WriteAt([]byte{7}, 99)
			r.check(err)
			var got [1]byte
			_, err = f.ReadAt(got[:], 99)
			if err != nil || got[0] != want {
				r.t.Errorf("%s: read %d and %v, want %d", name, got[0], err, want)
			}
		}
	})
}
