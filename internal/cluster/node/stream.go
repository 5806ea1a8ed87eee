package node

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/replica"
)

// A stream has frames of a length of four bytes and that many bytes. The first frame is a request, and
// the first one back a reply. A call has one more frame after each of them. In a copy, requests and
// answers of package replica follow, and the target sends empty frames between them; see asPeer.

// request is the first frame of a stream.
type request struct {
	Kind     string            `json:"kind"`
	Founding protocol.Founding `json:"founding"` // zero in a backup
	From     int32             `json:"from"`
	Node     int32             `json:"node,omitempty"`
	Address  string            `json:"address,omitempty"`
	Index    uint64            `json:"index,omitempty"` // that the source of a copy must have applied, or of kindEntry
	Term     uint64            `json:"term,omitempty"`  // of kindEntry
	More     bool              `json:"more,omitempty"`  // further calls may follow on the stream

	Standby *protocol.Following `json:"standby,omitempty"` // nil unless the sender is a standby

	Partition replica.PartitionKey `json:"partition,omitzero"` // of kindSettled
	// ForCommits is of kindSettled too. Releases up to 0.11.0 ignore it, and answer with the lower offset for tombstones.
	ForCommits bool `json:"for_commits,omitempty"`
}

const (
	kindCopy     = "copy"
	kindBackup   = "backup"
	kindCall     = "call"
	kindAdd      = "add"
	kindRemove   = "remove"
	kindTransfer = "transfer"
	kindUpgrade  = "upgrade"

	// An older leader would ignore a field for the role, and add a voter.
	kindAddStandby  = "add standby"
	kindMakeStandby = "make standby"
	kindMakeVoter   = "make voter"
)

// reply is the first frame back.
type reply struct {
	Error string `json:"error,omitempty"`
	Is    string `json:"is,omitempty"` // the text of the one of knownErrors that it wraps
	Level int    `json:"level,omitempty"`
	More  bool   `json:"more,omitempty"`  // the stream takes further calls; older versions close it
	Beats bool   `json:"beats,omitempty"` // the source of a copy takes empty frames, which releases up to 0.6.0 do not
}

var knownErrors = []error{errNotNow, ErrNoLeader, ErrRefused, ErrUnknownNode, ErrDuplicateNode}

// remoteError is the error of another node.
type remoteError struct {
	text string
	is   error
}

func (e *remoteError) Error() string { return e.text }
func (e *remoteError) Unwrap() error { return e.is }

func replyOf(err error) (r reply) {
	if err != nil {
		r.Error = err.Error()
		if i := slices.IndexFunc(knownErrors, func(known error) bool { return errors.Is(err, known) }); i >= 0 {
			r.Is = knownErrors[i].Error()
		}
	}
	return r
}

func (r reply) err() error {
	if r.Error == "" {
		return nil
	}
	e := &remoteError{text: r.Error}
	if i := slices.IndexFunc(knownErrors, func(known error) bool { return known.Error() == r.Is }); i >= 0 {
		e.is = knownErrors[i]
	}
	return e
}

// stream is a protocol.Stream that is closed when a context ends.
type stream struct {
	protocol.Stream
	life  context.Context // ends when the stream is closed
	close context.CancelFunc
}

func watch(ctx context.Context, t tasks, s protocol.Stream) *stream {
	ctx, cancel := context.WithCancel(ctx)
	t.start(func() { // ends with ctx
		t.wait(ctx, nil, never)
		_ = s.Close() // all that counts was answered
	})
	return &stream{s, ctx, cancel}
}

// dial opens a stream to a member. It is closed when the member is not alive any more. The stream of a standby stays,
// because its own bytes can delay the greetings on a slow link.
func (n *Node) dial(ctx context.Context, node int32) (*stream, error) {
	m, known := n.Status().Member(node)
	if !known {
		return nil, fmt.Errorf("%w %d", ErrUnknownNode, node)
	}
	raw, err := n.o.Transport.Dial(ctx, m.route)
	if err != nil {
		return nil, fmt.Errorf("%w: node %d: %w", ErrUnreachable, node, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	s := watch(ctx, n.tasks, raw)
	s.close = cancel
	n.tasks.start(func() { // ends with ctx
		defer cancel()
		for n.tasks.sleep(ctx, contactTimeout) {
			status := n.Status()
			if m, _ := status.Member(node); !m.Alive && !status.IsStandby() {
				return
			}
		}
	})
	return s, nil
}

func (n *Node) signed(r request) request {
	s := n.Status()
	r.Founding, r.From = s.Founding, n.o.Node
	if s.IsStandby() {
		r.Standby = &s.follows
	}
	return r
}

// begin sends a request and further frames, and returns the reply.
func (s *stream) begin(r request, frames ...[]byte) (answer reply, err error) {
	err = s.writeJSON(r)
	for _, b := range frames {
		if err == nil {
			err = s.write(b)
		}
	}
	if err == nil {
		err = s.readJSON(&answer)
	}
	if err != nil {
		return answer, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return answer, answer.err()
}

func (s *stream) write(b []byte) error {
	if _, err := s.Write(binary.BigEndian.AppendUint32(nil, uint32(len(b)))); err != nil || len(b) == 0 {
		return err
	}
	_, err := s.Write(b)
	return err
}

// read returns a frame, in buffer if that is large enough. It returns io.EOF only before a frame.
func (s *stream) read(buffer []byte, limit int) ([]byte, error) {
	size, err := s.readSize(limit)
	if err != nil {
		return nil, err
	}
	return s.readBody(buffer, size)
}

func (s *stream) readSize(limit int) (int, error) {
	var head [4]byte
	if _, err := io.ReadFull(s, head[:]); err != nil {
		return 0, err
	}
	size := int64(binary.BigEndian.Uint32(head[:]))
	if size > int64(limit) {
		return 0, fmt.Errorf("%w frame: %d bytes, want at most %d", protocol.ErrMalformed, size, limit)
	}
	return int(size), nil
}

func (s *stream) readBody(buffer []byte, size int) ([]byte, error) {
	// The buffer grows with the bytes that arrive, not with the length that was announced.
	for buffer = buffer[:0]; len(buffer) < size; {
		n := min(size-len(buffer), max(cap(buffer)-len(buffer), len(buffer), 64<<10))
		buffer = slices.Grow(buffer, n)[:len(buffer)+n]
		if _, err := io.ReadFull(s, buffer[len(buffer)-n:]); err == io.EOF {
			return nil, io.ErrUnexpectedEOF
		} else if err != nil {
			return nil, err
		}
	}
	return buffer, nil
}

func (s *stream) writeJSON(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return s.write(b)
}

func (s *stream) readJSON(v any) error {
	b, err := s.read(nil, protocol.ControlBytesMax)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("%w frame: %w", protocol.ErrMalformed, err)
	}
	return nil
}

// serve answers a stream of another node.
func (n *Node) serve(raw protocol.Stream) error {
	s := watch(n.running, n.tasks, raw)
	defer s.close()
	var r request
	if err := s.readJSON(&r); err != nil {
		return err
	}
	if r.Kind == kindGreeting {
		return s.serveGreeting(*n.greeting.Load())
	}
	if own := n.Status().Founding; r.Kind != kindBackup && (r.Founding != own || own == protocol.Founding{}) {
		err := fmt.Errorf("node %d refuses a request: %w", n.o.Node, errOtherCluster)
		return errors.Join(err, s.writeJSON(replyOf(err)))
	}
	switch r.Kind {
	case kindCopy, kindBackup:
		return n.serveCopy(s, r)
	case kindSettled:
		return n.serveSettled(s, r)
	case kindEntry:
		return n.serveEntry(s, r)
	case kindCall:
		return n.serveCalls(s, r)
	case kindAdd, kindRemove, kindTransfer, kindUpgrade, kindAddStandby, kindMakeStandby, kindMakeVoter:
		level, err := n.obey(n.running, r)
		answer := replyOf(err)
		answer.Level = level
		return s.writeJSON(answer)
	}
	return s.writeJSON(replyOf(fmt.Errorf("node %d does not know the request %.40q; it needs a newer program", n.o.Node, r.Kind)))
}
