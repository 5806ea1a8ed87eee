package clustersim

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/nodefile"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs"
)

const blockBytes = 4096

// newestLogFile returns the file with the last entries of a node, and its size without the zeros at its end.
// The name is empty if the node has no log.
func newestLogFile(w *world, m *machine) (name string, used int64) {
	state, err := nodefile.Read(m.files, path.Join(dir, replica.NodeFile))
	if err != nil { // The node has not begun yet, or a fault has damaged that file.
		return "", 0
	}
	origin, err := binary.Append(nil, binary.BigEndian, []uint64{state.Replica, state.OriginIndex, state.OriginTerm})
	w.must(err)
	var b []byte
	for _, next := range w.list(m, replica.LogDir) {
		content, err := vfs.ReadFile(m.files, next, 1<<30)
		// Empty files wait to be used, and a power loss can bring back deleted files of an earlier origin.
		if w.must(err); len(content) < blockBytes || !bytes.HasPrefix(content[28:], origin) {
			continue
		}
		if b == nil || bytes.Compare(content[12:20], b[12:20]) > 0 { // the sequence numbers
			name, b = next, content
		}
	}
	return name, int64(len(bytes.TrimRight(b, "\x00")))
}

// zeroLogEnd replaces the last blocks that were written to the Raft log by zeros, as a disk does that
// loses writes which it has acknowledged. It keeps the header of the file.
func (w *world) zeroLogEnd(m *machine, blocks int64) {
	newest, used := newestLogFile(w, m)
	end := (used + blockBytes - 1) / blockBytes
	from := max(end-blocks, 1)
	if from >= end {
		return
	}
	m.tampered = true
	w.note("zero the blocks %d to %d of %s of node %d", from, end, newest, m.number)
	f, err := m.files.OpenFile(newest, os.O_RDWR, 0)
	w.must(err)
	_, err = f.WriteAt(make([]byte, (end-from)*blockBytes), from*blockBytes)
	w.must(errors.Join(err, f.Sync(), f.Close()))
}

// zeroEnd is the fault of a history. A killed process has left its page cache, so the node can know of
// every write.
func (h *history) zeroEnd(p *process) {
	m := p.machine
	h.harm(m, func() {
		p := m.process
		if h.chance(0.5) {
			p.stop()
		}
		if p.kill(); m.process == nil && !p.losesPower && p.disk.CrashAt == rig.Never && !m.isTight() {
			h.counts.ZeroedEnds++
			h.zeroLogEnd(m, 1+h.rng.Int64N(pick(h.world, []int64{3, 30})))
		}
		h.downtime()
		h.revive(m)
	})
}

func removeEndFile(w *world, m *machine) {
	w.must(m.files.Remove(path.Join(dir, replica.LogDir, "end")))
}

// The node that loses the end of its log is one of two that have the newest records. The other one is down.
func TestLogEnd_ZeroedLogHasNoVote(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*process)
		harm func(*world, *machine)
	}{
		"after a stop": {(*process).stop, nil},
		"after a kill": {(*process).kill, nil},
		"after a power loss that follows a pause": {func(p *process) { p.w.sleep(time.Second); p.cutPower() }, nil},
		"only the store proves the longer log":    {(*process).stop, removeEndFile}, // as in a directory of release 0.3.0
	} {
		t.Run(name, func(t *testing.T) {
			needsThirdAfter(t, c.end, func(w *world, m *machine) {
				if w.zeroLogEnd(m, 6); c.harm != nil {
					c.harm(w, m)
				}
			})
		})
	}
}

// A copy takes the store beyond the end of the log. That is no damage, wherever the node crashes.
func TestLogEnd_CopyIsNoDamage(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		away := w.followers()[0].machine
		away.process.stop()
		for range 4 {
			p.write(events[0], "", 300<<10)
			w.sleep(4 * time.Second)
		}
		away.events = nil
		w.drops = func(_ *process, to string, _ []byte) bool { return to == away.address && away.saw(node.EventCopy, "") }
		back := w.boot(away)
		w.await(time.Minute, "the copy begins", func() bool { return away.saw(node.EventCopy, "") })
		back.paused = true // the source moves beyond the entry at which the new log begins
		p.writeSome(3)
		w.sleep(100 * time.Millisecond)
		back.resume()
		w.await(time.Minute, "the copy ends", func() bool { return away.saw(node.EventCopy, "has copied") })
		back.cutPower()
		back = w.boot(away)
		if me, _ := back.node.Status().Member(away.number); !w.within(time.Second, func() bool { return back.node.Status().Applied > me.Last }) {
			w.fail("the store is not ahead of the log")
		}
		w.drops = nil
		if m.check(); away.saw(node.EventReplicaDropped, "") {
			w.fail("the node has given up its vote")
		}
	})
}
