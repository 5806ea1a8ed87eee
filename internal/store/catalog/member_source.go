package catalog

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"sync"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/log"
)

// The target of a copy sends requests, and gets one answer to each. A request begins a stream of
// bytes, and askMore continues it until an answer ends it. Numbers are little-endian. Kinds and states are numbered
// from 0, in the order of their constants below.
//
//	request   version u8, kind u8, partition u32 (its place in the plan), offset u64
//	answer    state u8, then bytes of the stream, or the text of an error
//
//	askCluster   the id of the cluster
//	askPlan      a plan, as JSON; it fixes what the next streams have
//	askBatches   the batches of a partition from the offset on
//	askFiles     pieces of its files: length of the name u8, name, length u32, bytes
//	askIntact    some of its batches from the offset on, as they are stored, also if it has damage elsewhere
//	askMissed    the same as askBatches, also if they are compacted or below the log start
const (
	copyVersion  = 1
	requestBytes = 2 + 4 + 8
	// AnswerBytesMax limits an answer.
	AnswerBytesMax = 1 + 1<<20
)

// Kinds of requests.
const (
	askMore byte = iota
	askCluster
	askPlan
	askBatches
	askFiles
	askIntact
	askMissed
)

// AsksForMore reports whether a request continues a stream. Such requests may be sent before their turn, because one
// after the end of a stream gets an error, and changes nothing.
func AsksForMore(request []byte) bool { return len(request) == requestBytes && request[1] == askMore }

// States of answers.
const (
	answerMore byte = iota
	answerEnd
	answerFailed
	answerDamaged // the source cannot give this
	answerFiles   // ask for the files instead
	answerDeleted // the topic is gone; releases up to 0.6.0 take this for answerFailed
)

// Source answers the requests of one target. From a plan until Close, the partitions that the target
// has not passed keep their files, unless their topic is deleted.
type Source struct {
	m *Member

	mu      sync.Mutex // guards all below; held during an answer
	list    []*partition
	copies  []loghost.Copy // of list; nil for those that are behind or passed
	opened  *partition     // see readable
	next    func() ([]byte, bool)
	stop    func()
	err     error // with which the stream has ended
	closed  bool
	answers []byte
}

// Source returns the source of a copy. The member may have any role.
func (m *Member) Source() *Source { return &Source{m: m} }

// Answer returns the answer to a request, whatever its bytes are. It is valid until the next call.
func (s *Source) Answer(ctx context.Context, request []byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.begin(ctx, request)
	if err == nil {
		if answer, more := s.next(); more {
			return answer
		}
		err = s.err
	}
	s.endStream()
	state := answerFailed
	switch {
	case err == nil:
		s.answers[0] = answerEnd
		return s.answers
	case errors.Is(err, errSourceDeleted):
		state = answerDeleted
	case errors.Is(err, quorum.ErrNotAsAppended):
		state = answerFiles
	case errors.Is(err, ErrDamaged):
		state = answerDamaged
	}
	return fmt.Appendf([]byte{state}, "%.2000s", err)
}

// Close releases the files.
func (s *Source) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.endStream()
	s.pass(len(s.copies))
	s.closeOpened()
}

// begin begins the stream that a request asks for.
func (s *Source) begin(ctx context.Context, request []byte) error {
	switch {
	case s.closed || s.m.c.closed.Load():
		return log.ErrClosed
	case len(request) != requestBytes || request[0] != copyVersion:
		return errors.New("unknown request for a copy; one of the nodes may need a newer program")
	case request[1] == askMore && s.next != nil:
		return nil
	}
	s.endStream()
	i, from := int64(binary.LittleEndian.Uint32(request[2:])), int64(binary.LittleEndian.Uint64(request[6:]))
	switch kind := request[1]; {
	case kind == askCluster:
		s.stream(func(write func([]byte) error) error { return write(s.m.cluster[:]) })
	case kind == askPlan:
		text, err := s.plan(ctx)
		if err != nil {
			return err
		}
		s.stream(func(write func([]byte) error) error { return write(text) })
	case kind == askIntact && i < int64(len(s.copies)):
		s.stream(func(write func([]byte) error) error { return s.sendIntact(s.list[i], from, write) })
	case kind != askBatches && kind != askMissed && kind != askFiles || i >= int64(len(s.copies)) || s.copies[i] == nil:
		return fmt.Errorf("request %d for partition %d does not go with the plan", kind, i)
	default:
		s.pass(int(i))
		p, c := s.list[i], s.copies[i]
		s.stream(func(write func([]byte) error) error { return s.send(p, c, kind, from, write) })
	}
	return nil
}

// errStopped ends a stream that the target has left.
var errStopped = errors.New("the stream was left")

// stream runs produce step by step: it goes on until an answer is full.
func (s *Source) stream(produce func(write func([]byte) error) error) {
	s.answers = append(s.answers[:0], answerMore)
	s.next, s.stop = iter.Pull(func(yield func([]byte) bool) {
		stopped := false
		s.err = produce(func(b []byte) error {
			for len(b) > 0 && !stopped {
				if len(s.answers) == AnswerBytesMax {
					stopped = !yield(s.answers)
					s.answers = s.answers[:1]
				}
				n := min(len(b), AnswerBytesMax-len(s.answers))
				s.answers, b = append(s.answers, b[:n]...), b[n:]
			}
			if stopped {
				return errStopped
			}
			return nil
		})
	})
}

// send writes the batches or the files of a partition.
func (s *Source) send(p *partition, c loghost.Copy, kind byte, from int64, write func([]byte) error) (err error) {
	sender := owner.Inside(p.log).Send(c)
	if kind != askFiles {
		err = sender.Batches(from, kind == askMissed, write)
	} else {
		var head []byte
		err = sender.Files(func(name string, piece []byte) error {
			head = binary.LittleEndian.AppendUint32(append(append(head[:0], byte(len(name))), name...), uint32(len(piece)))
			if err := write(head); err != nil {
				return err
			}
			return write(piece)
		})
	}
	if err != nil && s.m.c.byKey(wal.Key{Topic: owner.Inside(p.log).TopicID(), Partition: p.Index}) == nil {
		return errSourceDeleted
	}
	if isDamage(err) && s.m.c.current(p) {
		s.m.ReadFailed(p.Partition, err)
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// plan fixes what the copy has, as a snapshot does.
func (s *Source) plan(ctx context.Context) (_ []byte, err error) {
	m, c := s.m, s.m.c
	s.pass(len(s.copies))
	s.closeOpened()
	p := plan{Index: m.Applied(), Intact: true, Missed: true}
	if err := errors.Join(m.complete(), m.Settle(ctx)); err != nil {
		return nil, err
	}
	if err := wait.Lock(ctx, &c.changeMu); err != nil {
		return nil, err
	}
	defer c.changeMu.Unlock()
	if err := errors.Join(c.changeable(), m.Err(), m.complete()); err != nil {
		return nil, err
	}
	manifest := *c.manifest
	manifest.Deletions = nil
	if p.Manifest, err = manifest.Encode(c.texts); err != nil {
		return nil, err
	}
	s.list = c.all()
	s.copies = make([]loghost.Copy, len(s.list))
	var begun []loghost.Copy
	for i, part := range s.list {
		damage := c.checkpoints.Damage(part.Partition)
		if part.log == nil {
			damage = datadir.Behind
		}
		p.Partitions = append(p.Partitions, plannedPartition{Topic: part.Topic, Index: part.Index, Cleaned: c.checkpoints.Cleaned(part.Partition), Damage: damage})
		if damage != datadir.Behind {
			s.copies[i] = owner.Inside(part.log).BeginCopy()
			begun = append(begun, s.copies[i])
		}
	}
	p.InTransit = m.Goal() > 0 // changeMu keeps a transit from beginning
	anyLog.CutCopies(begun)
	p.Last = m.Applied()
	for i, copied := range s.copies {
		if copied != nil {
			f := owner.Inside(s.list[i].log).Send(copied).Frontiers()
			p.Partitions[i].Start, p.Partitions[i].End = f.LogStart, f.HighWatermark
		}
	}
	return json.Marshal(p)
}

// sendIntact writes some intact batches of a partition, from an offset on.
func (s *Source) sendIntact(p *partition, from int64, write func([]byte) error) error {
	l, err := s.readable(p)
	if err == nil {
		err = owner.Inside(l).IntactBatches(from, write)
	}
	if err != nil && (isDamage(err) || errors.Is(err, log.ErrOffsetOutOfRange)) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// readable returns a log from which the intact batches of a partition can be read. It opens one for a
// partition that lacks entries: its older batches may be the only intact ones.
func (s *Source) readable(p *partition) (l *log.Log, err error) {
	switch c := s.m.c; {
	case p.log != nil:
		return p.log, nil
	case p.around != nil:
		return p.around, nil
	case s.opened == nil || s.opened.Partition != p.Partition:
		s.closeOpened()
		c.changeMu.Lock()
		defer c.changeMu.Unlock()
		if !c.current(p) {
			return nil, log.ErrClosed
		}
		l, err = loader{c: c}.readAround(c.manifest.StoredPartition(p.Partition), errBehind)
		if l == nil {
			return nil, err
		}
		s.opened = &partition{Partition: p.Partition, around: l}
	}
	return s.opened.around, nil
}

func (s *Source) closeOpened() {
	if s.opened != nil {
		_ = s.opened.abandon() // it was only read
		s.opened = nil
	}
}

func (s *Source) endStream() {
	if s.stop != nil {
		s.stop()
	}
	s.next, s.stop, s.err = nil, nil, nil
}

// pass ends the copies of the first n partitions.
func (s *Source) pass(n int) {
	for i, c := range s.copies[:n] {
		if s.copies[i] = nil; c != nil {
			c.End()
		}
	}
}

// plan is the state of a source at one instant.
type plan struct {
	Index      uint64 // it has all entries up to this one, and may have later ones
	Manifest   []byte
	Partitions []plannedPartition
	Intact     bool // the source knows askIntact, which release 0.3.0 does not
	Missed     bool // the source knows askMissed, which release 0.4.0 does not

	// Release 0.5.0 sends neither of these.
	Last      uint64 // it has no whole entry after this one
	InTransit bool   // its partitions are not as of one instant
}

type plannedPartition struct {
	Topic      string
	Index      int32
	Start, End int64
	Cleaned    int64          // its first dirty offset
	Damage     datadir.Damage // with Behind the offsets are not set
}
