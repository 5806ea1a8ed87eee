package clustersim

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// fullDisk fails every operation that can need space on a disk that copies on write. It begins after a number of
// such operations on the files that match.
type fullDisk struct {
	left    int
	matches func(name string) bool
	ended   bool
}

func (d *fullDisk) isMet() bool { return d.left < 0 }

func (d *fullDisk) attach(p *process) {
	p.disk.Before = func(op faultfs.Op) error {
		if err := p.beforeOperation(op); err != nil || d.ended || !mayNeedSpace(op) {
			return err
		}
		if d.matches(op.Name) {
			d.left--
		}
		if d.isMet() {
			p.disk.Mem.SetCapacity(1) // so that the node sees no free space
			return syscall.ENOSPC
		}
		return nil
	}
}

// end gives the machine its space back.
func (d *fullDisk) end(m *machine) {
	d.ended = true
	m.files.SetCapacity(0)
}

func mayNeedSpace(op faultfs.Op) bool {
	switch op.Kind {
	case faultfs.Write, faultfs.Sync, faultfs.Truncate, faultfs.Allocate, faultfs.Remove, faultfs.Rename, faultfs.Mkdir, faultfs.SyncDir:
		return true
	}
	return creates(op)
}

// atEachOperation runs a story once for each operation at which the disk can become full, or for a sample of them.
func atEachOperation(t *testing.T, stride int, matches func(string) bool, story func(*world, *fullDisk)) {
	for n := 0; ; n += sample.Size(1, stride) {
		d := &fullDisk{left: n, matches: matches}
		w, v := simulate(t, uint64(n+1), func(w *world) { story(w, d) })
		if v != nil {
			t.Fatalf("%s\nfrom operation %d on: %v", strings.Join(w.trace[max(len(w.trace)-40, 0):], "\n"), n, v)
		}
		if !d.isMet() {
			t.Logf("%d operations", n)
			return
		}
	}
}

// The node changes its Raft file, makes a checkpoint and votes. It then gets space again, in the same process or
// after a crash or a power loss.
func TestFullDisk_AtEachOperation(t *testing.T) {
	isOfStore := func(name string) bool { return !isOfNode(name) }
	for name, matches := range map[string]func(string) bool{"node": isOfNode, "store": isOfStore} {
		t.Run(name, func(t *testing.T) { atEachOperation(t, 7, matches, outliveFullDisk) })
	}
}

func outliveFullDisk(w *world, d *fullDisk) {
	m, p := running3(w)
	victim := pick(w, w.processes())
	d.attach(victim)
	for range 6 {
		p.write(events[0], "", 50<<10)
	}
	w.sleep(3500 * time.Millisecond)
	if leader := w.awaitLeader(time.Minute); leader != victim && !d.isMet() {
		leader.kill()
	}
	w.sleep(time.Second)
	switch w.rng.IntN(4) {
	case 0:
		victim.kill()
	case 1:
		victim.cutPower()
	}
	victim.files.SetCopyOnWrite(true)
	w.startAll()
	w.sleep(time.Second)
	d.end(victim.machine)
	p.writeSome(2)
	m.check()
	for _, other := range w.processes() {
		other.cutPower()
	}
	w.startAll()
	m.check()
	if w.counts.Damage+w.counts.DroppedReplicas > 0 {
		w.fail("a node has found damage")
	}
}

// An empty node founds or joins the cluster, copies the store and begins its Raft log.
func TestFullDisk_WhileTheClusterForms(t *testing.T) {
	for _, number := range []int{1, 3} {
		t.Run(fmt.Sprint("node ", number), func(t *testing.T) {
			atEachOperation(t, 11, func(string) bool { return true }, func(w *world, d *fullDisk) {
				w.build(3)
				w.startAll()
				d.attach(w.machines[number-1].process)
				w.within(time.Minute, func() bool { return d.isMet() || w.isInSync() })
				w.sleep(time.Second)
				d.end(w.machines[number-1])
				w.awaitSync()
				m := newModel(w)
				m.newProducer("writer").writeSome(2)
				m.check()
			})
		})
	}
}

// A supervisor restarts a node while its disk, which copies on write, has no free block.
func TestFullDisk_Restart(t *testing.T) {
	for name, end := range map[string]func(*process){"stop": (*process).stop, "kill": (*process).kill, "power loss": (*process).cutPower} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, p := running3(w)
				victim := w.followers()[0].machine
				end(victim.process)
				victim.files.SetCopyOnWrite(true)
				victim.files.SetCapacity(1) // No block that becomes free is available.
				w.boot(victim)
				p.writeSome(5)
				w.await(time.Minute, "the node says what it lacks", func() bool { return victim.saw(node.EventFull, "space on its disk") })
				victim.files.SetCapacity(0)
				m.check()
				if victim.saw(node.EventReplicaDropped, "") {
					w.fail("the node has given up its Raft log")
				}
			})
		})
	}
}
