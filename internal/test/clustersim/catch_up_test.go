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

// The backlog shrinks at the rate of the limit, however much faster the clients write. The node needs several rounds,
// because the others take its disk for nearly full, and keep no further entries for it.
func TestCatchUp_WritesAboveTheLimit(t *testing.T) {
	const limit, keep, backlog = 64 << 10, 1 << 20, 2 << 20
	for _, writes := range []int{3 * limit / 2, 8 * limit} {
		t.Run(fmt.Sprint(writes), func(t *testing.T) {
			play(t, func(w *world) {
				w.configure = func(o *node.Options) { o.CopyBytesPerSecond, o.KeepBytes, o.FreeBytesMin = limit, keep, 2<<30 }
				m, p := running3(w)
				away := w.followers()[0].machine
				away.process.stop()
				stop := p.load(writes)
				w.sleep(backlog * time.Second / time.Duration(writes))
				began := w.now
				w.configure = nil
				away.files.SetCapacity(1 << 30)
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

// slowSource is a transport on which every round of a copy takes some seconds, however little it has.
type slowSource struct{ *process }

func (s slowSource) Dial(ctx context.Context, address string) (protocol.Stream, error) {
	stream, err := s.process.Dial(ctx, address)
	return &lateStream{Stream: stream, w: s.w}, err
}

// lateStream holds its third read back. That one follows the instant of a copy.
type lateStream struct {
	protocol.Stream
	w     *world
	reads int
}

func (s *lateStream) Read(b []byte) (int, error) {
	s.reads++
	if s.reads == 3 {
		s.w.sleep(8 * time.Second)
	}
	return s.Stream.Read(b)
}

// The leader repeats its offer every second, with a later entry. One copy is enough, however late the answer is.
func TestCatchUp_OfferCrossesTheAnswer(t *testing.T) {
	for name, delay := range map[string]func(*world, *process){
		"slow disk": func(_ *world, p *process) { p.syncTime = 300 * time.Millisecond },
		"lost answers": func(w *world, p *process) {
			lost := 0
			w.drops = func(from *process, _ string, message []byte) bool {
				_, m, err := protocol.DecodeMessage(message)
				if err != nil || from != p || m.GetType().String() != "MsgAppResp" || m.GetReject() {
					return false
				}
				lost++
				return lost <= 2
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, p := running3(w)
				away := w.followers()[0].machine
				away.process.stop()
				removals["DeleteRecords"](p)()
				stop := p.load(1000)
				w.sleep(25 * time.Second) // The others erase the entries that it lacks.
				back := w.boot(away)
				delay(w, back)
				w.sleep(20 * time.Second)
				stop()
				back.syncTime = 0
				m.check()
				if copies := back.node.Status().Copies; copies != 1 {
					w.fail("the node has made %d copies, want one", copies)
				}
			})
		})
	}
}

// The Raft log lasts for two seconds of writes, and no round of a copy is that short.
func TestCatchUp_RoundOutlastsTheRaftLog(t *testing.T) {
	for name, wiped := range map[string]bool{"returns": false, "is wiped": true} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				const writes = 128 << 10
				w.configure = func(o *node.Options) { o.KeepBytes, o.CheckpointBytes, o.LogFileBytes = 2*writes, 64<<10, 64<<10 }
				m, p := running3(w)
				away := w.followers()[0].machine
				if wiped {
					away.wipe()
				} else {
					away.process.stop()
				}
				stop := p.load(writes)
				w.sleep(15 * time.Second)
				small := w.configure
				w.configure = func(o *node.Options) {
					small(o)
					o.Transport = slowSource{o.Transport.(*process)}
				}
				back := w.boot(away)
				w.await(20*time.Second, "the node catches up", w.isInSync)
				if copies := back.node.Status().Copies; copies != 1 {
					w.fail("the node has made %d copies, want one", copies)
				}
				w.sleep(5 * time.Second)
				if got := logBytes(w, w.leader().machine); got > 6*writes {
					w.fail("the Raft log still has %d bytes", got)
				}
				stop()
				m.check()
			})
		})
	}
}

// A member that runs and takes no entries must neither fill the disks of the others nor keep their logs for ever.
func TestCatchUp_StuckMemberTakesLimitedSpace(t *testing.T) {
	for name, capacity := range map[string]int64{"small disk": 24 << 20, "large disk": 0} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, p := running3(w)
				leader, stuck := w.leader(), w.followers()[0]
				leader.files.SetCapacity(capacity)
				w.drops = func(_ *process, to string, _ []byte) bool { return to == stuck.address }
				for range 100 {
					p.write(events[0], "", 100<<10)
					w.sleep(tick)
				}
				if capacity == 0 {
					w.sleep(10 * time.Minute)
				}
				if got := logBytes(w, leader.machine); got > 6<<20 || leader.saw(node.EventFull, "") {
					w.fail("the Raft log has %d bytes, or the disk has been full", got)
				}
				w.drops = nil
				m.check()
			})
		})
	}
}

// The cluster is down until the copy ends, which would take a minute at the limit.
func TestCatchUp_NoLimitWithoutMajority(t *testing.T) {
	play(t, func(w *world) {
		w.configure = func(o *node.Options) { o.CopyBytesPerSecond = 64 << 10 }
		m, p := running3(w)
		near, far := w.followers()[0], w.followers()[1]
		far.stop()
		for range 40 {
			p.write(events[0], "", 100<<10)
			w.sleep(tick)
		}
		back := w.boot(far.machine)
		w.sleep(10 * time.Second)
		if back.node.Status().Copies > 0 {
			w.fail("the copy has ignored the limit while a majority was in sync")
		}
		near.kill()
		began := w.now
		p.writeSome(2)
		if took := w.now.Sub(began); took > 10*time.Second {
			w.fail("two nodes needed %v to commit", took)
		}
		w.startAll()
		m.check()
	})
}
