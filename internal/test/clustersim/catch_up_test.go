package clustersim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// load writes records at a steady rate, until the result is called.
func (p *producer) load(bytesPerSecond int) (stop func()) {
	const interval = 100 * time.Millisecond
	w, wanted, runs := p.w, true, true
	w.start(nil, func() {
		for next := w.now; wanted; w.sleep(max(next.Sub(w.now), 0)) {
			p.write(events[0], "", bytesPerSecond/int(time.Second/interval))
			next = next.Add(interval)
		}
		runs = false
	})
	return func() {
		wanted = false
		w.await(time.Minute, "the load ends", func() bool { return !runs })
	}
}

// The backlog shrinks at the rate of the limit, however much faster the clients write.
func TestCatchUp_WritesAboveTheLimit(t *testing.T) {
	const limit, keep, backlog = 64 << 10, 1 << 20, 2 << 20
	for _, writes := range []int{3 * limit / 2, 8 * limit} {
		t.Run(fmt.Sprint(writes), func(t *testing.T) {
			play(t, func(w *world) {
				w.configure = func(o *node.Options) { o.CopyBytesPerSecond, o.KeepBytes = limit, keep }
				m, p := running3(w)
				away := w.followers()[0].machine
				away.process.stop()
				stop := p.load(writes)
				w.sleep(backlog * time.Second / time.Duration(writes))
				began := w.now
				w.boot(away)
				w.await(backlog/limit*time.Second+10*time.Second, "the node catches up", w.isInSync)
				// What the Raft log keeps, with the rest of its oldest file, needs no copy.
				if took := w.now.Sub(began); took < (backlog-keep)/limit*time.Second/2 {
					w.fail("the node has caught up in %v, which exceeds the limit", took)
				}
				stop()
				if away.saw(node.EventCopySlow, "") {
					w.fail("a copy that gains has raised a warning")
				}
				m.check()
			})
		})
	}
}

// slowLink is a transport whose streams receive a number of bytes a second, or any number if that is 0.
type slowLink struct {
	*process
	rate *int
}

type slowStream struct {
	protocol.Stream
	link slowLink
}

func (l slowLink) Dial(ctx context.Context, address string) (protocol.Stream, error) {
	s, err := l.process.Dial(ctx, address)
	return slowStream{s, l}, err
}

func (s slowStream) Read(b []byte) (int, error) {
	rate := *s.link.rate
	if rate == 0 {
		return s.Stream.Read(b)
	}
	n, err := s.Stream.Read(b[:min(len(b), rate/4)])
	s.link.w.sleep(time.Duration(n) * time.Second / time.Duration(rate))
	return n, err
}

func TestCatchUp_WarnsWhileTheCopyDoesNotGain(t *testing.T) {
	play(t, func(w *world) {
		const writes = 40 << 10
		rate := writes * 3 / 4
		w.configure = func(o *node.Options) { o.Transport = slowLink{o.Transport.(*process), &rate} }
		m, p := running3(w)
		away := w.followers()[0].machine
		away.process.stop()
		for range 40 {
			p.write(events[0], "", 100<<10)
		}
		stop := p.load(writes)
		w.sleep(5 * time.Second)
		w.boot(away)
		isShown := func() bool {
			s, _ := w.leader().node.Status().Member(away.number)
			return s.SlowCopy
		}
		w.await(35*time.Second, "the leader shows the slow copy", isShown)
		if !away.saw(node.EventCopySlow, "does not catch up") {
			w.fail("the node has not logged its slow copy")
		}

		rate = writes * 5 / 4
		w.await(35*time.Second, "the warning ends", func() bool { return !isShown() })
		if w.within(20*time.Second, isShown) || w.isInSync() {
			w.fail("the copy is not slowly gaining without a warning")
		}
		rate = 0
		w.awaitSync()
		stop()
		m.check()
	})
}
