package clustersim

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// weather is the chance of each fault of a message.
type weather struct{ lost, doubled, late, flipped float64 }

// link is one direction between two addresses.
type link struct{ from, to string }

var (
	errRefused = errors.New("connection refused")
	errTimeout = errors.New("no answer in time")
	errReset   = errors.New("connection reset")
)

// line is the link between two sites.
type line struct {
	far     map[string]bool // the addresses of the second site
	latency time.Duration   // in each direction
	rate    int             // bytes per second of the data that goes in either direction; 0: no limit
	freeAt  time.Time
	isCut   bool
}

func (l *line) joins(from, to string) bool { return l.far[from] != l.far[to] }

func (w *world) isCut(from, to string) bool {
	return w.cut[link{from, to}] || w.line.isCut && w.line.joins(from, to)
}

// transferTime returns how long the sender of some bytes waits for the line, which keeps their order.
func (w *world) transferTime(bytes int) time.Duration {
	l := &w.line
	wait := max(l.freeAt.Sub(w.now), 0)
	if l.rate > 0 { // A connection that would wait for longer has timed out.
		wait = min(wait+time.Duration(bytes)*time.Second/time.Duration(l.rate), protocol.StreamTimeout)
	}
	l.freeAt = w.now.Add(wait)
	return wait
}

// carry calls arrive with the process at an address, after the latency of the link. It waits for a
// paused one.
func (w *world) carry(from *process, to string, delay time.Duration, arrive func(*process)) {
	if from.dead || w.isCut(from.address, to) {
		return
	}
	if w.line.joins(from.address, to) {
		delay += w.line.latency
	} else {
		delay += time.Duration(50+w.rng.IntN(500)) * time.Microsecond
	}
	w.after(delay, func() {
		if p := w.listening[to]; p != nil {
			p.handle(func() { arrive(p) })
		}
	})
}

func (p *process) handle(do func()) {
	if p.paused {
		p.missed = append(p.missed, do)
	} else if !p.dead {
		do()
	}
}

// The methods of protocol.Transport follow.

func (p *process) Start(r protocol.Receiver) { p.receiver, p.w.listening[p.address] = r, p }

func (p *process) Forget(string) {}

func (p *process) Trust(addresses []string) { p.trusted = addresses }

func (p *process) Send(address string, channel protocol.Channel, m protocol.Outgoing) bool {
	w := p.w
	deliver := func(delay time.Duration, message []byte) {
		flipped := w.chance(w.weather.flipped)
		w.carry(p, address, delay, func(to *process) {
			b := bufpool.Get(len(message))
			if copy(b.B, message); flipped {
				b.B[w.rng.IntN(len(b.B))] ^= 1 << w.rng.IntN(8)
			}
			if err := to.receiver.Receive(b); (err != nil) != flipped && to.node.Status().Founding == p.node.Status().Founding {
				w.fail("node %d, message with a flipped bit %v: %v", to.number, flipped, err)
			}
		})
	}
	// The bytes are taken a little later, as from a queue.
	wait := time.Duration(w.rng.IntN(200)) * time.Microsecond
	if channel == protocol.ChannelData && w.line.joins(p.address, address) {
		wait = w.transferTime(len(bytes.Join(m.Parts, nil)))
	}
	w.after(wait, func() {
		message := bytes.Join(m.Parts, nil)
		if m.Done != nil {
			m.Done()
		}
		if w.drops != nil && w.drops(p, address, message) || w.chance(w.weather.lost) {
			return
		}
		for again := true; again; again = w.chance(w.weather.doubled) {
			var delay time.Duration
			if w.chance(w.weather.late) {
				delay = w.duration(3 * time.Second)
			}
			deliver(delay, message)
		}
	})
	return w.listening[address] != nil
}

func (p *process) Greet(address string, greeting []byte) {
	w := p.w
	if p.greeting[address] {
		return
	}
	p.greeting[address] = true
	ended := false
	end := func(answer []byte, err error) {
		if !ended {
			ended, p.greeting[address] = true, false
			p.receiver.Answered(address, answer, err)
		}
	}
	if w.listening[address] == nil && !w.dark[address] {
		w.after(time.Millisecond, func() { p.handle(func() { end(nil, errRefused) }) })
		return
	}
	w.after(protocol.GreetTimeout, func() { p.handle(func() { end(nil, errTimeout) }) })
	w.carry(p, address, 0, func(to *process) {
		answer, err := to.receiver.Greeted(greeting)
		w.carry(to, p.address, 0, func(back *process) {
			if back == p {
				end(answer, err)
			}
		})
	})
}

func (p *process) Dial(_ context.Context, address string) (protocol.Stream, error) {
	w, to := p.w, p.w.listening[address]
	if to == nil || p.dead || w.isCut(p.address, address) || w.isCut(address, p.address) {
		return nil, errRefused
	}
	near, far := &stream{owner: p}, &stream{owner: to}
	near.other, far.other = far, near
	to.Go(func() {
		if err := to.receiver.Serve(far); err != nil {
			w.note("node %d: stream: %v", to.number, err)
		}
		_ = far.Close()
	})
	return near, nil
}

// stream is one end of a connection.
type stream struct {
	owner  *process
	other  *stream
	unread []byte
	closed bool

	onLine    int       // writes to this end that have not arrived yet
	arrivesAt time.Time // of the last of them
}

func (s *stream) isCut() bool {
	return s.owner.w.isCut(s.other.owner.address, s.owner.address)
}

func (s *stream) Read(b []byte) (int, error) {
	w := s.owner.w
	if len(s.unread) == 0 {
		w.sleep(200 * time.Microsecond)
	}
	ended := func() bool { return (s.other.closed || s.other.owner.dead) && s.onLine == 0 }
	switch {
	case !w.within(protocol.StreamTimeout, func() bool { return s.closed || !s.isCut() && (len(s.unread) > 0 || ended()) }):
		return 0, errTimeout
	case s.closed:
		return 0, io.ErrClosedPipe
	case len(s.unread) == 0:
		return 0, io.EOF
	}
	n := copy(b, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}

func (s *stream) Write(b []byte) (int, error) {
	if w := s.owner.w; s.closed || s.owner.dead || s.other.closed || w.chance(w.weather.lost/20) {
		s.closed = true
		return 0, errReset
	}
	if s.owner.w.line.joins(s.owner.address, s.other.owner.address) {
		s.writeOnLine(bytes.Clone(b))
	} else {
		s.other.unread = append(s.other.unread, b...)
	}
	return len(b), nil
}

func (s *stream) writeOnLine(b []byte) {
	w, to := s.owner.w, s.other
	if len(b) > 1000 { // A request is written under a lock.
		w.within(w.transferTime(len(b)), func() bool { return s.closed })
	}
	delay := max(w.line.latency, to.arrivesAt.Sub(w.now))
	to.arrivesAt = w.now.Add(delay)
	to.onLine++
	w.after(delay, func() {
		to.unread = append(to.unread, b...)
		to.onLine--
	})
}

func (s *stream) Close() error {
	s.closed = true
	return nil
}
