package clustersim

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// In these tests the leader is lost, and its successor can commit only with a node that lacks space for its copy.

// interruptCopy leaves a running node with parts of the last entry, and a stopped one that lacks its commit.
func interruptCopy(w *world) (m *model, other, away *machine) {
	m, away = absence(w)
	writer := m.newProducer("last writer")
	other = w.followers()[0].machine
	writer.writeSome(1)
	other.process.kill()
	w.loseOthersDuringCopy(away)
	away.process.disk.Before = away.process.beforeOperation
	w.mendLinks()
	return m, other, away
}

// refuseWrites makes the writes to some files of a node fail for lack of space.
func (p *process) refuseWrites(isFull func(name string) bool) {
	p.disk.Before = func(op faultfs.Op) error {
		needsSpace := op.Kind == faultfs.Write || op.Kind == faultfs.Allocate || op.Kind == faultfs.Mkdir
		if needsSpace && isFull(op.Name) {
			return syscall.ENOSPC
		}
		return p.beforeOperation(op)
	}
}

// The Raft log of the node has room, so the majority must serve.
func TestBlockedLeader_NoSpaceForCopy(t *testing.T) {
	for name, isFull := range map[string]func(string) bool{
		"goal":       func(name string) bool { return strings.Contains(name, datadir.ReplacedDir) },
		"partitions": func(name string) bool { return strings.HasSuffix(name, ".log") && !isOfNode(name) },
		"store":      func(name string) bool { return !isOfNode(name) },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, other, away := interruptCopy(w)
				away.wasFull = true
				away.process.refuseWrites(isFull)
				w.boot(other)
				w.awaitLeader(time.Minute)
				m.newProducer("next writer").writeSome(2)
				w.survivors = append(w.survivors, w.survive(away))
				away.process.disk.Before = away.process.beforeOperation
				w.startAll()
				m.check()
				w.checkSurvivors()
			})
		})
	}
}

// The node can store nothing. Both nodes must name its disk, and the wait must end when that has space.
func TestBlockedLeader_WaitsForSpace(t *testing.T) {
	for name, fill := range map[string]func(*process){
		"no write succeeds": func(p *process) {
			p.files.SetCapacity(p.files.Used())
			p.refuseWrites(func(string) bool { return true })
		},
		"no file can grow": func(p *process) { p.files.SetCapacity(1) },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, other, away := interruptCopy(w)
				away.wasFull = true
				fill(away.process)
				w.boot(other)
				w.sleep(30 * time.Second)
				for range 100 {
					w.sleep(130 * time.Millisecond)
					away.process.wantWaiting("space")
					other.process.wantWaiting(fmt.Sprintf("node %d at %s: its disk is nearly full", away.number, away.address))
				}
				away.files.SetCapacity(0)
				away.process.disk.Before = away.process.beforeOperation
				w.awaitLeader(20 * time.Second)
				m.newProducer("next writer").writeSome(2)
				w.startAll()
				m.check()
			})
		})
	}
}

func (p *process) wantWaiting(words string) {
	if waiting := p.node.Status().Waiting; !strings.Contains(waiting, words) {
		p.w.fail("node %d says %q, want %q", p.number, waiting, words)
	}
}
