package log

import (
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// A deletion is killed at each step, and the power fails at each step of the next recovery. If the earlier log start
// returns, its records must still have their leader epoch.
func TestOpen_EpochsSurviveUnsyncedLogStart(t *testing.T) {
	eachOpener(t, func(t *lone) {
		// statesDuring returns the state of the disk before each operation of an open log that does some work.
		statesDuring := func(mem *vfs.Mem, end func(*vfs.Mem) *vfs.Mem, work func(*Log)) (states []*vfs.Mem) {
			fsys := faultfs.New(mem, faultfs.Plan{Hook: func(faultfs.Op) error {
				states = append(states, end(mem))
				return nil
			}})
			l, err := t.opener("d", Options{FS: fsys, Config: t.config, Workers: ManualWorkers()})
			t.ok(err)
			work(l)
			t.ok(l.Abandon())
			return states
		}
		losePower := func(m *vfs.Mem) *vfs.Mem { return m.CrashClone(vfs.CrashOptions{}) }

		l := t.fill(t.open(), 4)
		t.ok(l.BeginEpoch(1))
		t.close(t.fill(l, 8))
		for i, killed := range statesDuring(t.mem, (*vfs.Mem).KillClone, func(l *Log) { t.delete(l, 6) }) {
			for k, lost := range statesDuring(killed, losePower, func(*Log) {}) {
				t.mem = lost
				l := t.open()
				for offset := l.Frontiers().LogStart; offset < 8; offset++ {
					if got, want := l.EpochFor(offset), int32(offset/4); got != want {
						t.Fatalf("after a kill at step %d and a power loss at step %d, offset %d has the epoch %d, want %d", i, k, offset, got, want)
					}
				}
				t.ok(l.Abandon())
			}
		}
	})
}
