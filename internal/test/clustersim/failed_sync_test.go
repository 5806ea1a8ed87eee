package clustersim

import (
	"bytes"
	"errors"
	"os"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// loss is a file whose write-back has failed, with what the page cache had of it.
type loss struct {
	name   string
	cached []byte // without the zeros at its end
}

// loseWriteBack fails the write-back of the next file that the process syncs and whose name has the part, and kills
// the process a little later. The page cache stays, so the next process cannot know of the failure. The result is
// nil if no such sync came within the time.
func (p *process) loseWriteBack(part string, keep float64, timeout time.Duration) (lost *loss) {
	w, before := p.w, p.disk.Before
	p.disk.Before = func(op faultfs.Op) error {
		if err := before(op); err != nil || lost != nil || p.dead || op.Kind != faultfs.Sync || !strings.Contains(op.Name, part) {
			return err
		}
		f, err := p.disk.Mem.OpenFile(op.Name, os.O_RDWR, 0)
		if err != nil {
			return nil // it was renamed or removed
		}
		w.note("node %d fails to write %s back", p.number, op.Name)
		f.(vfs.Loser).LoseWriteBack(vfs.CrashOptions{Rand: w.rng, KeepUnsynced: keep}, syscall.EIO)
		cached, err := vfs.ReadFile(p.disk.Mem, op.Name, 1<<30)
		w.must(err)
		lost, p.mayStop, p.syncFailed = &loss{op.Name, bytes.TrimRight(cached, "\x00")}, true, true
		p.unsynced = append(p.unsynced, path.Base(path.Dir(op.Name)))
		return f.Close()
	}
	w.within(timeout, func() bool { return lost != nil || p.dead })
	w.within(w.duration(200*time.Millisecond), func() bool { return p.dead })
	p.kill()
	p.mayStop = false
	return lost
}

// hasFailedWith reports whether err is the error that loseWriteBack has given the process.
func (p *process) hasFailedWith(err error) bool { return p.syncFailed && errors.Is(err, syscall.EIO) }

// failSyncs is the fault of a history. Later power losses show what the restart has left in the page cache only.
func (h *history) failSyncs(p *process) {
	if p.loseWriteBack(pick(h.world, []string{".raft/", ".log", ".node"}), pick(h.world, []float64{vfs.KeepNone, 0.5}), 5*time.Second) != nil {
		h.counts.FailedSyncs++
	}
	h.downtime()
	h.revive(p.machine)
}

// All nodes restart after a failed sync, so no node can repair another one after the power loss.
func TestFailedSync_RestartThenBlackout(t *testing.T) {
	for name, part := range map[string]string{"Raft log": "", "segment": events[0].String() + "/00000000000000000000.log"} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				w.configure = putOffErasure
				m, p := running3(w)
				var losses []*loss
				for _, victim := range w.processes() {
					w.start(nil, func() {
						part := part
						if name == "Raft log" {
							part, _ = newestLogFile(w, victim.machine)
						}
						lost := victim.loseWriteBack(part, vfs.KeepNone, time.Minute)
						if lost == nil {
							w.fail("node %d has not synced %s", victim.number, part)
						}
						w.boot(victim.machine)
						// The store needs time to apply the entries again, and to make a checkpoint.
						from, pause := 0, time.Minute
						if name == "Raft log" { // Its first block may get a seal, and the file may be used again later.
							from, pause = blockBytes, 5*time.Second
						}
						w.sleep(pause)
						stored, err := vfs.ReadFile(victim.files.CrashClone(vfs.CrashOptions{}), lost.name, 1<<30)
						if w.must(err); len(stored) < len(lost.cached) || !bytes.Equal(stored[from:len(lost.cached)], lost.cached[from:]) {
							w.fail("after its restart, node %d has %s in the page cache only", victim.number, lost.name)
						}
						losses = append(losses, lost)
					})
				}
				p.write(events[0], "", 20<<10)
				w.await(3*time.Minute, "all nodes restart", func() bool { return len(losses) == 3 })
				p.writeSome(5)
				w.awaitSync()
				for _, victim := range w.processes() {
					victim.cutPower()
				}
				for _, machine := range w.machines {
					w.boot(machine)
				}
				w.awaitSync()
				m.check()
				if w.checkVotesKept(); w.counts.Damage+w.counts.DroppedReplicas > 0 {
					w.fail("a node has found damage")
				}
			})
		})
	}
}
