package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// A stream is kept for further calls, because a connection for each call would cost a TLS handshake, and
// would use up the ports of the caller.
const (
	idleTime       = protocol.StreamTimeout / 3 // after StreamTimeout the other node closes the stream
	idleStreamsMax = 32
)

// idleStreams has the streams that wait for their next call.
type idleStreams struct {
	mu   sync.Mutex   // leaf
	list []idleStream // guarded by mu; the oldest first
}

type idleStream struct {
	*stream
	node  int32
	since time.Time
}

// take returns the newest stream to a node, or nil.
func (p *idleStreams) take(node int32, now time.Time) *stream {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, s := range slices.Backward(p.list) {
		if s.node == node && now.Sub(s.since) < idleTime {
			p.list = slices.Delete(p.list, i, i+1)
			return s.stream
		}
	}
	return nil
}

// put keeps a stream, and reports whether there was room for it.
func (p *idleStreams) put(s idleStream) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.list) >= idleStreamsMax {
		return false
	}
	p.list = append(p.list, s)
	return true
}

// expire closes the streams that are old, and those to nodes that do not answer.
func (p *idleStreams) expire(status *Status, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.list = slices.DeleteFunc(p.list, func(s idleStream) bool {
		if m, _ := status.Member(s.node); m.Alive && now.Sub(s.since) < idleTime {
			return false
		}
		s.close()
		return true
	})
}

// Call passes bytes to Options.Answer of a node, and returns what that returns.
//
// Errors: ErrUnknownNode, ErrUnreachable, ErrClosed, that of ctx, the text of the error of Answer.
func (n *Node) Call(ctx context.Context, node int32, body []byte) ([]byte, error) {
	return n.CallReserving(ctx, node, body, func(int) error { return nil })
}

// CallReserving is Call for a caller that limits its memory. It calls reserve with the size of the answer
// before it reads that. If reserve returns an error, it drops the answer and returns the error.
func (n *Node) CallReserving(ctx context.Context, node int32, body []byte, reserve func(size int) error) ([]byte, error) {
	if len(body) > CallBytesMax {
		return nil, fmt.Errorf("%w: a call of %d bytes, want at most %d", ErrRefused, len(body), CallBytesMax)
	}
	s, err := n.streamTo(ctx, node)
	if err != nil {
		return nil, n.whyEnded(ctx, err)
	}
	stop := context.AfterFunc(ctx, s.close)
	body, more, err := s.call(n.signed(request{Kind: kindCall, More: true}), body, reserve)
	if !stop() || !more || !n.idle.put(idleStream{s, node, n.tasks.now()}) {
		s.close()
	}
	if err != nil {
		return nil, n.whyEnded(ctx, err)
	}
	return body, nil
}

// streamTo returns an idle stream, or dials one. ctx limits only the time to connect.
func (n *Node) streamTo(ctx context.Context, node int32) (*stream, error) {
	if err := n.whyEnded(ctx, nil); err != nil {
		return nil, err
	}
	if s := n.idle.take(node, n.tasks.now()); s != nil {
		return s, nil
	}
	life, end := context.WithCancel(n.running)
	defer context.AfterFunc(ctx, end)()
	s, err := n.dial(life, node)
	if err != nil {
		end()
		return nil, err
	}
	s.close = end
	return s, nil
}

// call makes one call, and reports whether the stream can take another one.
func (s *stream) call(r request, body []byte, reserve func(size int) error) (answer []byte, more bool, err error) {
	head, err := s.begin(r, body)
	if err != nil {
		return nil, false, err
	}
	size, err := s.readSize(CallBytesMax)
	if err == nil {
		if err := reserve(size); err != nil {
			return nil, false, err
		}
		answer, err = s.readBody(nil, size)
	}
	if err != nil {
		return nil, false, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return answer, head.More, nil
}

// serveCalls answers the calls on a stream, beginning with one whose request was read.
func (n *Node) serveCalls(s *stream, first request) error {
	for r := first; ; {
		if err := n.serveCall(s, r); err != nil || !r.More {
			return err
		}
		r = request{}
		if s.readJSON(&r) != nil { // the caller has closed the idle stream, or is gone
			return nil
		}
		if r.Kind != kindCall || r.Founding != first.Founding {
			return fmt.Errorf("%w request: a stream of calls has one of the kind %.40q, or of another cluster", protocol.ErrMalformed, r.Kind)
		}
	}
}

func (n *Node) serveCall(s *stream, r request) error {
	body, err := s.read(nil, CallBytesMax)
	if err != nil {
		return err
	}
	ctx, sent := context.WithCancel(n.running)
	defer sent()
	if err = fmt.Errorf("node %d takes no calls", n.o.Node); n.o.Answer != nil {
		body, err = n.o.Answer(ctx, r.From, body)
	}
	if err == nil && len(body) > CallBytesMax {
		err = fmt.Errorf("an answer of %d bytes, want at most %d", len(body), CallBytesMax)
	}
	head := replyOf(err)
	head.More = r.More
	if sendErr := s.writeJSON(head); sendErr != nil || err != nil {
		return sendErr
	}
	return s.write(body)
}
