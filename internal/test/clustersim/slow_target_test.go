package clustersim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// transfers are the ways in which a node takes partitions from another one. Each returns that node, whose store
// hangs once the transfer has begun.
var transfers = map[string]func(w *world) (*model, *process){
	"copy": func(w *world) (*model, *process) {
		m, away := absence(w)
		p := w.boot(away)
		p.hangsAtCopy = true
		return m, p
	},
	"repair": func(w *world) (*model, *process) {
		m, _ := running3(w)
		w.sleep(time.Second)
		victim := w.followers()[0]
		victim.stop() // so that the records are read from their file
		p := w.boot(victim.machine)
		w.awaitSync()
		p.hangsAtCopy = true
		p.failRead(events[1])
		return m, p
	},
}

// holdCopy makes the store of a node wait before its next request if a transfer has begun, as long local work does.
func (p *process) holdCopy(e node.Event) {
	if p.hangsAtCopy && e.Kind == node.EventCopy && strings.Contains(e.String(), "copies the") {
		p.hangsAtCopy, p.hangs = false, hangsStore
	}
}

func (p *process) awaitHold() {
	p.w.await(time.Minute, "the transfer begins", func() bool { return p.hangs == hangsStore })
}

func (w *world) hasDroppedTarget() bool {
	return slices.ContainsFunc(w.trace, func(line string) bool { return strings.Contains(line, "send a copy: "+errTimeout.Error()) })
}

func TestTransfer_TargetWorksForMinutes(t *testing.T) {
	for name, begin := range transfers {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, p := begin(w)
				p.awaitHold()
				w.sleep(4 * protocol.StreamTimeout)
				p.hangs = hangsNot
				m.check()
				if w.hasDroppedTarget() || p.saw(node.EventCopyFailed, "") {
					w.fail("the source has dropped a target that was working")
				}
			})
		})
	}
}

func TestTransfer_TargetThatIsGoneIsDropped(t *testing.T) {
	for name, begin := range transfers {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, p := begin(w)
				p.awaitHold()
				w.sleep(protocol.StreamTimeout)
				p.paused = true
				w.sleep(protocol.StreamTimeout + time.Second)
				if !w.hasDroppedTarget() {
					w.fail("the source still keeps its files for the target")
				}
				p.hangs = hangsNot
				p.resume()
				m.check()
			})
		})
	}
}
