package catalog

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/store/datadir"
)

// Peer sends a request to the Source of another node, and returns its answer. The answer is used
// until the next call.
type Peer func(ctx context.Context, request []byte) (answer []byte, err error)

// errSourceDamaged: the source cannot give what was asked for.
var errSourceDamaged = fmt.Errorf("%w, and the source is damaged too", ErrDamaged)

// errSourceDeleted: the source has deleted the topic since it made the plan.
var errSourceDeleted = fmt.Errorf("%w, and the source has deleted its topic meanwhile", ErrDamaged)

// errBadAnswer: the source breaks the rules of a copy.
var errBadAnswer = errors.New("the source's answer is malformed")

// stream reads the bytes that a request asks for.
type stream struct {
	ctx     context.Context
	peer    Peer
	request []byte
	unread  []byte
	err     error // after unread
}

func (p Peer) ask(ctx context.Context, kind byte, partition int, offset int64) *stream {
	request := binary.LittleEndian.AppendUint32([]byte{copyVersion, kind}, uint32(partition))
	return &stream{ctx: ctx, peer: p, request: binary.LittleEndian.AppendUint64(request, uint64(offset))}
}

// Read implements io.Reader.
func (s *stream) Read(b []byte) (int, error) {
	if len(s.unread) == 0 && s.err == nil {
		s.unread, s.err = s.fetch()
	}
	if len(s.unread) == 0 {
		return 0, s.err
	}
	n := copy(b, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}

func (s *stream) fetch() ([]byte, error) {
	if err := s.ctx.Err(); err != nil {
		return nil, err
	}
	answer, err := s.peer(s.ctx, s.request)
	s.request = append([]byte{copyVersion, askMore}, s.request[2:]...)
	switch {
	case err != nil: // wrapped, because io.EOF would end the stream
		return nil, fmt.Errorf("%w: %w", ErrSourceFailed, err)
	case len(answer) == 0 || len(answer) == 1 && answer[0] == answerMore:
		return nil, errBadAnswer
	case answer[0] == answerMore:
		return answer[1:], nil
	case answer[0] == answerEnd:
		return answer[1:], io.EOF
	case answer[0] == answerFiles:
		return nil, quorum.ErrNotAsAppended
	case answer[0] == answerDamaged:
		return nil, fmt.Errorf("%w: %.2000q", errSourceDamaged, answer[1:])
	case answer[0] == answerDeleted:
		return nil, errSourceDeleted
	}
	return nil, fmt.Errorf("%w: %.2000q", ErrSourceFailed, answer[1:])
}

// Cluster returns the id of the source's cluster.
func (p Peer) Cluster(ctx context.Context) (id [16]byte, err error) {
	_, err = io.ReadFull(p.ask(ctx, askCluster, 0, 0), id[:])
	return id, err
}

// planBytesMax leaves room for the largest manifest, and for millions of partitions.
const planBytesMax = 8 * datadir.RootFileMax

// plan asks for a plan, and returns it with its manifest. It has each partition of that, in order.
func (p Peer) plan(ctx context.Context) (*plan, *datadir.Manifest, error) {
	text, err := io.ReadAll(io.LimitReader(p.ask(ctx, askPlan, 0, 0), planBytesMax))
	if err != nil {
		return nil, nil, err
	}
	planned := new(plan)
	if err := json.Unmarshal(text, planned); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errBadAnswer, err)
	}
	m, err := datadir.DecodeManifest(planned.Manifest)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errBadAnswer, err)
	}
	rest := planned.Partitions
	for _, t := range m.Topics {
		for i := range t.Partitions {
			if len(rest) == 0 || rest[0].Topic != t.Name || rest[0].Index != i || rest[0].Start < 0 || rest[0].End < rest[0].Start {
				return nil, nil, fmt.Errorf("%w: partition %d of %q is not in the plan as it must be", errBadAnswer, i, t.Name)
			}
			rest = rest[1:]
		}
	}
	if len(rest) > 0 {
		return nil, nil, fmt.Errorf("%w: the plan has more partitions than its manifest", errBadAnswer)
	}
	return planned, m, nil
}
