package share

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/share/delivery"
	"github.com/oncelog/oncelog/internal/tier/fetcher"
	"github.com/oncelog/oncelog/log"
)

// The types of package delivery that callers use.
type (
	Owner    = delivery.Owner
	Acquired = delivery.Acquired
	Span     = delivery.Span
	Ack      = delivery.Ack
	Held     = delivery.Held
	AckType  = int8
)

// The types of acknowledgements.
const (
	Gap     = delivery.Gap
	Accept  = delivery.Accept
	Release = delivery.Release
	Reject  = delivery.Reject
	Renew   = delivery.Renew
)

// Partition is a share partition. All methods are safe for concurrent use. They return ErrStale once the
// offsets were altered or deleted, the topic was deleted, or the state was read again.
type Partition struct {
	// Set by newPartition.
	c     *Coordinator
	key   Key
	shard *shard

	topic, failedTopic string // the name of the key's topic, and its DefaultLetterTopic

	careful int64 // set before it is published: a record below this offset may have caused a crash

	data       atomic.Pointer[log.Log] // nil until it is needed
	registered atomic.Bool             // the state is durable, and __consumer_offsets lists the partition
	served     atomic.Bool             // Fetch was called, which only a broker does

	fetchTurn *wait.Turn
	sizes     sizes // guarded by fetchTurn

	hold fetcher.Hold // keeps the next records in the cache if they are only in a bucket

	writeTurn *wait.Turn
	written   int64 // guarded by writeTurn; end of the last append

	settled  atomic.Int64 // the high watermark of the state log at the last call of Settle
	settleMu sync.Mutex
	markers  []marker // guarded by settleMu

	letterTurn *wait.Turn
	letterRest int64 // guarded by letterTurn; when the background may try again after an error

	mu sync.Mutex // guards the rest
	state
	config     Config // the last that was known
	configured bool
	rules      delivery.Rules // as of the last call of lock
	stale      bool
	// needsSnapshot is set while the log may differ from the window in more than its changes.
	needsSnapshot bool
	cut           int64          // for the notes of that snapshot; −1: none
	needsUpdate   bool           // the place of the letters or open has changed
	confirmed     bool           // the start is set, and no snapshot that is needed can still be lost
	busy          bool           // the worker has the partition in its list
	failing       bool           // the last background work has failed, which was reported
	members       []string       // the queues that use it
	load          load           // as the gate has it
	counted       delivery.Tally // as Coordinator.losses has it
	watches       watchList
	bytes         int64     // counted in Coordinator.bytes
	newFailures   []int64   // the offsets in failures that are not stored yet
	spare         [][]int64 // memory for the offsets of pins
}

func (c *Coordinator) newPartition(k Key, s *shard, st state) *Partition {
	p := &Partition{c: c, key: k, shard: s, state: st, config: defaults, cut: -1,
		fetchTurn: wait.NewTurn(), writeTurn: wait.NewTurn(), letterTurn: wait.NewTurn()}
	p.topic = c.o.Catalog.TopicName(k.Topic)
	p.failedTopic = DefaultLetterTopic(p.topic)
	if st.letterTopic != "" {
		p.config.DeadLetterTopic, p.config.DeadLetterCopy, p.config.lettersOfQueue = st.letterTopic, true, true
		if st.letterTopic == p.failedTopic || st.letterTopic == p.topic {
			p.config.DeadLetterTopic, p.config.lettersByDefault = p.failedTopic, true
		}
	}
	return p
}

// configureLocked applies the configuration of the group, and chooses the topic for a queue's letters. Letters in the
// partition's own topic would return for ever, so they go to the default.
func (p *Partition) configureLocked(config *Config) {
	old := &p.config
	isNamed := config.lettersOfQueue && config.DeadLetterTopic != "" && config.DeadLetterTopic != p.topic
	switch {
	case !isNamed && old.lettersOfQueue && p.window.HasLetters(): // they outlast their queue
		config.DeadLetterTopic, config.lettersByDefault = old.DeadLetterTopic, old.lettersByDefault
		config.DeadLetterCopy, config.lettersOfQueue = true, true
	case !isNamed && config.lettersOfQueue:
		config.DeadLetterTopic, config.lettersByDefault = p.failedTopic, true
	}
	p.config, p.configured = *config, true
}

func comparePartitions(a, b *Partition) int {
	return cmp.Or(cmp.Compare(a.key.Group, b.key.Group), bytes.Compare(a.key.Topic[:], b.key.Topic[:]), cmp.Compare(a.key.Index, b.key.Index))
}

// Key returns the name of the partition.
func (p *Partition) Key() Key { return p.key }

// lock locks mu, brings the rules up to date and expires locks. After an error mu is not held.
func (p *Partition) lock() error {
	config, known := p.c.config(p.key.Group, p.served.Load())
	now := p.c.o.Clock.Lived()
	p.mu.Lock()
	if err := p.c.ended(); err != nil { // With mu held, so that no caller gets the records that Stop gives back.
		p.mu.Unlock()
		return err
	}
	if p.stale || owner.Inside(p.shard.log).Ended() {
		p.setLoadLocked(load{})
		p.mu.Unlock()
		return ErrStale
	}
	if known {
		p.configureLocked(&config)
	}
	p.rules = delivery.Rules{
		Now: now, LockDuration: max(int64(p.config.LockDuration/time.Millisecond), 1), NoRenew: p.config.NoRenew,
		DeliveryLimit: int16(min(p.config.DeliveryLimit, DeliveryLimitMax)), LocksMax: int64(min(p.config.LocksMax, LocksMaxMax)),
		DeadLetters: p.config.DeadLetterTopic != "", UnfinishedMax: int64(p.config.UnfinishedMax),
	}
	if !p.configured { // no record may be given up on a guess
		p.rules.DeliveryLimit, p.rules.DeadLetters = math.MaxInt16, true
	}
	if p.window.Expire(&p.rules); len(p.members) > 0 && known {
		p.window.GiveUpCrashed(&p.rules)
	}
	return nil
}

// unlock unlocks mu after a change.
func (p *Partition) unlock() {
	p.announceLocked()
	p.mu.Unlock()
}

// announceLocked passes a change on to the gate, the watches, the worker and the accounts.
func (p *Partition) announceLocked() {
	if p.stale {
		return
	}
	p.setLoadLocked(p.loadLocked())
	p.countLossesLocked()
	if p.watches.first != nil {
		next, room := p.window.Next(&p.rules)
		_, roomForQueue := p.window.NextForQueue(&p.rules)
		p.watches.signal(next, room, roomForQueue)
	}
	if n := int64(unsafe.Sizeof(*p)) + partitionBytes + int64(len(p.key.Group)) + p.window.Bytes(); n != p.bytes {
		p.c.bytes.Add(n - p.bytes)
		p.bytes = n
	}
	if !p.busy && p.hasWorkLocked() {
		p.busy = true
		p.c.worker.add(p)
	}
}

// partitionBytes is about the memory of a partition's channels, buffers and map entries.
const partitionBytes = 1024

// hasWorkLocked reports whether something has to happen even if no caller comes.
func (p *Partition) hasWorkLocked() bool {
	return p.window.Locked() || len(p.pins) > 0 || p.unsavedLocked() || p.window.HasLetters()
}

func (p *Partition) unsavedLocked() bool {
	return p.needsSnapshot || p.needsUpdate || p.window.Changed()
}

// dataLog returns the open log of the records. Errors: ErrStale if the topic is gone, and the error with
// which the partition failed to open.
func (p *Partition) dataLog() (*log.Log, error) {
	if l := p.data.Load(); l != nil && !owner.Inside(l).Ended() {
		return l, nil
	}
	l, err := p.c.dataLog(p.key)
	if errors.Is(err, topic.ErrUnknownPartition) {
		return nil, ErrStale
	}
	if err == nil {
		p.data.Store(l)
	}
	return l, err
}

// Acknowledge applies all acknowledgements or none, and appends the change. The ticket waits until it is durable.
//
// Errors: ErrRecordState, ErrInvalidAck, ErrStale. Then nothing has changed.
func (p *Partition) Acknowledge(ctx context.Context, o Owner, acks []Ack) (Ticket, error) {
	if err := p.lock(); err != nil {
		return Ticket{}, err
	}
	err := p.window.Acknowledge(&p.rules, o, acks)
	p.unlock()
	if err != nil || onlyRenews(acks) {
		return Ticket{}, err
	}
	return p.ticket(ctx), nil
}

// onlyRenews reports whether acks change nothing that is stored.
func onlyRenews(acks []Ack) bool {
	for _, a := range acks {
		for _, t := range a.Types {
			if t != Renew {
				return false
			}
		}
	}
	return true
}

// change calls do with mu held, and appends its changes unless it fails.
func (p *Partition) change(ctx context.Context, do func() error) (Ticket, error) {
	if err := p.lock(); err != nil {
		return Ticket{}, err
	}
	err := do()
	if p.unlock(); err != nil {
		return Ticket{}, err
	}
	return p.ticket(ctx), nil
}

// ReleaseMember releases the records of all owners with a member name, except those in transactions.
func (p *Partition) ReleaseMember(ctx context.Context, member string) (Ticket, error) {
	return p.change(ctx, func() error {
		p.window.ReleaseMember(&p.rules, member)
		return nil
	})
}

// Unacquire makes records available again that never reached their owner, so that the delivery does not count.
// It ignores those that the owner no longer holds.
func (p *Partition) Unacquire(o Owner, ranges []Acquired) {
	if p.lock() == nil { // otherwise the locks are gone
		p.window.Unacquire(o, ranges)
		p.unlock()
	}
}

// UnacquireMember is Unacquire for all records of a member, whose deliveries a clean stop has ended.
func (p *Partition) UnacquireMember(member string) {
	if p.lock() == nil {
		p.window.GiveBackMember(member)
		p.unlock()
	}
}

// cutAt forgets the offsets from end on. The partition must not be published yet.
func (p *Partition) cutAt(end int64) {
	p.window.Cut(end)
	p.pins = withoutOffsets(p.pins, func(offset int64) bool { return offset >= end })
	if p.needsSnapshot = true; p.cut < 0 || end < p.cut {
		p.cut = end
	}
}
