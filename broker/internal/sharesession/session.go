package sharesession

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/memory"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/storage"
)

// What things take in memory beside their texts, with the entries of maps.
const (
	sessionBytes   = 1024
	partitionBytes = 160
)

// Session is a share session. It is safe for concurrent use.
type Session struct {
	// Set by Open.
	Owner  share.Owner // of the session's locks
	key    Key
	memory *memory.Share

	conn any // guarded by Cache.mu

	mu sync.Mutex
	// Guarded by mu.
	epoch int32 // of the next request
	// known has the partitions in fetched, and those that the client has dropped after it got records of them.
	known   map[PartitionKey]*Partition
	fetched []*Partition // replaced, and never modified
	bytes   int          // charged to memory
	turn    *Turn        // of the latest ShareFetch
	ended   bool
}

// PartitionKey identifies a partition, which need not exist.
type PartitionKey struct {
	Topic storage.TopicID
	Index int32
}

// Compare orders keys by topic id and index.
func (k PartitionKey) Compare(other PartitionKey) int {
	return cmp.Or(bytes.Compare(k.Topic[:], other.Topic[:]), cmp.Compare(k.Index, other.Index))
}

// Partition is a partition of a session.
type Partition struct {
	PartitionKey
	// Announce is set if the next response must list the partition even without records or an error.
	Announce atomic.Bool

	state  atomic.Pointer[share.Partition] // nil: not found yet
	holds  bool                            // the session has acquired records in it; guarded by Session.mu
	wanted bool                            // it is in fetched; guarded by Session.mu
}

// Turn is the right of one ShareFetch to acquire records. It ends with the next ShareFetch or with the session,
// because the client has then given up on the response.
type Turn struct {
	Partitions []*Partition // not to be modified
	// Wake gets a signal when the turn ends. It has a buffer of one, and is also meant for share.Watch.
	Wake chan int

	session *Session
	over    atomic.Bool
}

// Over reports whether the turn has ended.
func (t *Turn) Over() bool { return t.over.Load() }

// Keep reports whether the turn may deliver the records that it has just acquired in a partition. If not, the
// caller gives them back, because the session may have released its records already.
func (t *Turn) Keep(p *Partition) bool {
	t.session.mu.Lock()
	defer t.session.mu.Unlock()
	if t.Over() {
		return false
	}
	p.holds = true
	return true
}

// Fetch adds the partitions of a request to the session, drops those that the request forgets, and begins its turn.
// After ErrLimit the caller must end the session.
func (s *Session) Fetch(req *kmsg.ShareFetchRequest) (*Turn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return nil, ErrNotFound
	}
	next := slices.Clip(s.fetched)
	for i := range req.Topics {
		t := &req.Topics[i]
		for k := range t.Partitions {
			p := s.knowLocked(PartitionKey{t.TopicID, t.Partitions[k].Partition})
			if p == nil {
				return nil, ErrLimit
			}
			if !p.wanted {
				p.wanted, next = true, append(next, p)
				p.Announce.Store(req.ShareSessionEpoch != EpochOpen)
			}
		}
	}
	if len(req.ForgottenTopicsData) > 0 && req.ShareSessionEpoch != EpochOpen {
		for _, t := range req.ForgottenTopicsData {
			for _, index := range t.Partitions {
				s.forgetLocked(s.known[PartitionKey{t.TopicID, index}])
			}
		}
		next = slices.DeleteFunc(slices.Clone(next), func(p *Partition) bool { return !p.wanted })
	}
	s.endTurnLocked()
	s.fetched, s.turn = next, &Turn{Partitions: next, Wake: make(chan int, 1), session: s}
	return s.turn, nil
}

// knowLocked returns a partition, which it adds if necessary. It returns nil if there is no memory for it. One
// session gets at most a quarter of the memory of all.
func (s *Session) knowLocked(key PartitionKey) *Partition {
	p := s.known[key]
	if p == nil && s.bytes+partitionBytes <= s.memory.Max()/4 && s.memory.TryTake(partitionBytes) {
		p = &Partition{PartitionKey: key}
		s.known[key] = p
		s.bytes += partitionBytes
	}
	return p
}

// forgetLocked stops fetching a partition, which may be nil. The caller removes it from fetched.
func (s *Session) forgetLocked(p *Partition) {
	if p == nil {
		return
	}
	if p.wanted = false; !p.holds {
		delete(s.known, p.PartitionKey)
		s.bytes -= partitionBytes
		s.memory.Release(partitionBytes)
	}
}

func (s *Session) endTurnLocked() {
	if s.turn == nil {
		return
	}
	s.turn.over.Store(true)
	wait.Offer(s.turn.Wake, 0)
	s.turn = nil
}

// Find returns a partition of the session, or else one that is not kept.
func (s *Session) Find(key PartitionKey) *Partition {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.known[key]; p != nil {
		return p
	}
	return &Partition{PartitionKey: key}
}

// Use calls use with the group's state in a partition. If that state was replaced, as after a change of the group's
// offsets, it calls use again with the new one. Errors: those of share.Coordinator.Find and of use.
func (s *Session) Use(ctx context.Context, shares *share.Coordinator, p *Partition,
	use func(*share.Partition) error) error {
	if state := p.state.Load(); state != nil {
		if err := use(state); !errors.Is(err, share.ErrStale) {
			return err
		}
	}
	state, err := shares.Find(ctx, share.Key{Group: s.key.Group, Topic: p.Topic, Index: p.Index})
	if p.state.Store(state); err != nil {
		return err
	}
	return use(state)
}

// restart makes the session like a new one, apart from its records.
func (s *Session) restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endTurnLocked()
	for _, p := range s.fetched {
		s.forgetLocked(p)
	}
	s.epoch, s.fetched = 1, nil
}

// advance checks the epoch of a request, and expects the next one.
func (s *Session) advance(epoch int32) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.ended:
		return ErrNotFound
	case epoch == EpochClose:
	case epoch != s.epoch:
		return ErrEpoch
	case epoch == math.MaxInt32:
		s.epoch = 1
	default:
		s.epoch++
	}
	return nil
}

// end frees the memory of the session, and returns the partitions in which it may hold records.
func (s *Session) end() (held []*share.Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endTurnLocked()
	for _, p := range s.known {
		if state := p.state.Load(); state != nil && p.holds {
			held = append(held, state)
		}
	}
	s.memory.Release(s.bytes)
	s.ended, s.known, s.fetched, s.bytes = true, nil, nil, 0
	return held
}
