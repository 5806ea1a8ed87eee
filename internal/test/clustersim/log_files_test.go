package clustersim

import (
	"os"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

func creates(op faultfs.Op) bool { return op.Kind == faultfs.Open && op.Flag&os.O_CREATE != 0 }

// checkNotOnLoop fails every story and history in which a Raft loop changes a directory.
func (p *process) checkNotOnLoop(op faultfs.Op) {
	changes := creates(op) || op.Kind == faultfs.Mkdir || op.Kind == faultfs.Remove || op.Kind == faultfs.Rename
	// The same task closes the directory after the loop has ended.
	if changes && p.w.current == p.loop && strings.Contains(string(debug.Stack()), "node.(*loop).run") {
		p.w.fail("the Raft loop of node %d does %v of %s", p.number, op.Kind, op.Name)
	}
}

// beforeLogFile calls a function before each operation on a file of the Raft log.
func (p *process) beforeLogFile(do func(faultfs.Op) error) {
	p.disk.Before = func(op faultfs.Op) error {
		if err := p.beforeOperation(op); err != nil || !strings.HasSuffix(op.Name, ".raft") {
			return err
		}
		return do(op)
	}
}

// holdLogFiles suspends some operations on the files of the Raft log until release is called.
func (p *process) holdLogFiles(which func(faultfs.Op) bool) (release func()) {
	held, released := false, false
	p.beforeLogFile(func(op faultfs.Op) error {
		if which(op) {
			held = true
			p.w.wait(func() bool { return released }, time.Time{})
		}
		return nil
	})
	return func() {
		if released = true; !held {
			p.w.fail("no operation was held")
		}
	}
}

// eraseOften has each node ask for more new files than it keeps ready.
func (p *producer) eraseOften(w *world) {
	for range 4 {
		p.writeSome(2)
		removals["DeleteRecords"](p)()
		w.sleep(12 * time.Second)
	}
}

// A leader postpones its erasures while it cannot get a new file, and a deletion delays no new file.
func TestLogFiles_LeaderOutlastsSlowDirectory(t *testing.T) {
	for name, slow := range map[string]func(faultfs.Op) bool{
		"create": creates,
		"delete": func(op faultfs.Op) bool { return op.Kind == faultfs.Remove },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, p := running3(w)
				leader := w.leader()
				role, release := leader.node.Role(), leader.holdLogFiles(slow)
				if p.eraseOften(w); name == "delete" {
					p.writeSome(200)
				}
				if role.Context.Err() != nil {
					w.fail("the leader has lost its role")
				}
				release()
				m.check()
			})
		})
	}
}

func TestLogFiles_WaitForANewOneEnds(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		victim := w.leader()
		release := victim.holdLogFiles(creates)
		p.writeSome(200)
		w.await(time.Minute, "the node says what it lacks", func() bool { return victim.saw(node.EventFull, "a new file for its Raft log") })
		release()
		w.awaitSync()
		m.check()
	})
}

func TestLogFiles_FailedHeaderIsLeftToTheNextStart(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		victim := w.followers()[0]
		victim.mayStop = true
		victim.beforeLogFile(func(op faultfs.Op) error {
			if op.Kind == faultfs.Write && op.Pos == 0 {
				return syscall.EIO
			}
			return nil
		})
		p.writeSome(50)
		w.await(time.Minute, "the node stops", func() bool { return victim.node.Err() != nil })
		victim.kill()
		w.boot(victim.machine)
		if w.awaitSync(); victim.saw(node.EventReplicaDropped, "") {
			w.fail("the node has given up its Raft log")
		}
		m.check()
	})
}
