// Package fetchsession remembers what clients read, from one Fetch to the next.
//
// A client with many partitions names them once, in a session (KIP-227). Its next requests have only the partitions
// whose offset has changed, and the responses only those with new records, offsets or errors. A session saves bytes
// on the network. The Watchlist of a connection saves the broker the work for unchanged partitions.
package fetchsession

import (
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/memory"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/broker/internal/weight"
)

// byIDSince is the first version of Fetch that names topics by id.
const byIDSince = 13

// Limits of sessions. When all are in use, or their share of the memory is, a client gets none and
// names all partitions each time.
const (
	sessionsMax = 1000
	IdleMax     = 2 * time.Minute // a session that is unused for longer is removed

	sessionPartitionBytes = 128 // of a partition in a session, without the name of its topic
	// sessionWeight times the memory of a session is what a request in it takes.
	sessionWeight = weight.Element / sessionPartitionBytes
)

// Epochs of a request that do not continue a session.
const (
	epochOpens  = 0  // opens a session
	epochCloses = -1 // closes the session, if there is one, and opens none
)

// Partition is a partition that a client reads.
type Partition struct {
	partitionKey
	wanted
}

// wanted is what a client asks of a partition.
type wanted struct {
	LeaderEpoch int32
	LastEpoch   int32 // of the record before Offset; -1: the client does not say
	Offset      int64
	BytesMax    int32
}

// partitionKey names a partition as the client does.
type partitionKey struct {
	Topic string // "" if the client gives the id
	ID    oncelog.TopicID
	Index int32
}

// partitionsOf returns the partitions that a request names, with repetitions, and their number.
func partitionsOf(req *kmsg.FetchRequest) (count int, all iter.Seq[Partition]) {
	for i := range req.Topics {
		count += len(req.Topics[i].Partitions)
	}
	return count, func(yield func(Partition) bool) {
		for _, t := range req.Topics {
			for i := range t.Partitions {
				p := &t.Partitions[i]
				key := partitionKey{t.Topic, t.TopicID, p.Partition}
				if !yield(Partition{key, wanted{p.CurrentLeaderEpoch, p.LastFetchedEpoch, p.FetchOffset, p.PartitionMaxBytes}}) {
					return
				}
			}
		}
	}
}

// sessionPartition is a partition of a session, with what the client knows of it.
type sessionPartition struct {
	Partition
	highWatermark, logStart int64 // -1: nothing, or an error
}

// session is what the broker remembers of a client that reads.
type session struct {
	id   int32
	byID bool // topics are given by id

	// Guarded by Cache.mu.
	used  time.Time
	bytes int // charged to Cache.memory

	mu sync.Mutex // before Cache.mu, and the locks of the logs' waiters
	// Guarded by mu.
	epoch      int32 // of the next request
	partitions []sessionPartition
}

// Cache has the sessions of all clients. Its methods are safe for concurrent use.
type Cache struct {
	// Set by NewCache.
	memory   *memory.Share
	bytesMax int // of one session

	mu sync.Mutex // before the lock of the account
	// Guarded by mu.
	open map[int32]*session
}

// NewCache returns a cache whose sessions use a share of the memory. A request in a session may take weightMax bytes.
func NewCache(share *memory.Share, weightMax int) *Cache {
	return &Cache{memory: share, bytesMax: weightMax / sessionWeight, open: map[int32]*session{}}
}

// MemoryBytes returns the memory of all sessions.
func (s *Cache) MemoryBytes() int { return s.memory.Used() }

// Request is the place of one Fetch in its session.
type Request struct {
	session *session // nil: none
	next    int32    // epoch of the next request in the session
	list    *Watchlist
}

// SessionID returns the id of the request's session, or 0 if it has none.
func (r *Request) SessionID() int32 {
	if r.session == nil {
		return 0
	}
	return r.session.id
}

var errNoSession = refusal.New(errorcode.FetchSessionIDNotFound, "there is no such session")

// Begin opens, continues or closes the session of a request, and gives a list the partitions that the request reads.
// It charges budget for the partitions of the session. Unless Begin fails, the caller must call End of the list.
func (s *Cache) Begin(budget batch.Budget, req *kmsg.FetchRequest, list *Watchlist) (Request, error) {
	list.begin()
	if req.SessionEpoch == epochOpens || req.SessionEpoch == epochCloses || req.Version < 7 {
		s.close(req.SessionID)
		list.name(partitionsOf(req))
		if req.SessionEpoch != epochOpens || req.Version < 7 {
			return Request{list: list}, nil
		}
		return Request{s.new(list.named, req.Version >= byIDSince), 1, list}, nil
	}
	r, err := s.resume(budget, req, list)
	if err != nil {
		list.End()
	}
	return r, err
}

// resume is Begin for a request that continues a session.
func (s *Cache) resume(budget batch.Budget, req *kmsg.FetchRequest, list *Watchlist) (Request, error) {
	x, bytes := s.use(req.SessionID)
	if x == nil {
		return Request{}, errNoSession
	}
	if err := budget.Take(sessionWeight * bytes); err != nil {
		return Request{}, err
	}
	r, err := x.update(req, list)
	if err != nil {
		return Request{}, err
	}
	switch next := sessionBytes(list.named); {
	case next == 0:
		s.close(x.id)
		list.name(partitionsOf(req))
		return Request{list: list}, nil
	case next != bytes && !s.resize(x, next):
		return Request{}, errNoSession // the client names all partitions again
	}
	return r, nil
}

// sessionBytes returns the memory of a session with these partitions.
func sessionBytes(partitions []*Watched) (bytes int) {
	for _, p := range partitions {
		bytes += sessionPartitionBytes + len(p.Topic)
	}
	return bytes
}

// use returns a session with its memory, or nil.
func (s *Cache) use(id int32) (x *session, bytes int) {
	now := time.Now() // not under the lock, which all connections share
	s.mu.Lock()
	defer s.mu.Unlock()
	if x = s.open[id]; x == nil {
		return nil, 0
	}
	x.used = now
	return x, x.bytes
}

// new opens a session. It returns nil if there is no room for it.
func (s *Cache) new(named []*Watched, byID bool) *session {
	x := &session{byID: byID, epoch: 1, used: time.Now(), bytes: sessionBytes(named)}
	if x.bytes > s.bytesMax || !s.memory.TryTake(x.bytes) {
		return nil
	}
	x.mu.Lock() // The partitions are copied last, because a client without a session asks for one in each request.
	defer x.mu.Unlock()
	if !s.add(x) {
		s.memory.Release(x.bytes)
		return nil
	}
	x.partitions = make([]sessionPartition, len(named))
	for i, p := range named {
		x.partitions[i] = sessionPartition{p.Partition, -1, -1}
	}
	return x
}

// add gives a session its id, and reports whether there was a place for it.
func (s *Cache) add(x *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open) >= sessionsMax {
		return false
	}
	for x.id == 0 || s.open[x.id] != nil {
		x.id = rand.Int32()
	}
	s.open[x.id] = x
	return true
}

// resize changes the memory of a session, and reports whether the session is open. It closes a
// session for which there is no room.
func (s *Cache) resize(x *session, bytes int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.open[x.id] != x:
		return false
	case bytes <= x.bytes:
		s.memory.Release(x.bytes - bytes)
	case bytes > s.bytesMax || !s.memory.TryTake(bytes-x.bytes):
		s.closeLocked(x)
		return false
	}
	x.bytes = bytes
	return true
}

// Expire closes the sessions that were last used before a time.
func (s *Cache) Expire(before time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.open {
		if x.used.Before(before) {
			s.closeLocked(x)
		}
	}
}

func (s *Cache) close(id int32) {
	if id == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.open[id]; x != nil {
		s.closeLocked(x)
	}
}

func (s *Cache) closeLocked(x *session) {
	delete(s.open, x.id)
	s.memory.Release(x.bytes)
}

// update adds, changes and removes the partitions that a request names, and gives all to a list.
func (x *session) update(req *kmsg.FetchRequest, list *Watchlist) (Request, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if req.SessionEpoch != x.epoch {
		return Request{},
			refusal.New(errorcode.InvalidFetchSessionEpoch, "the request is not the next one of its session")
	}
	if x.byID != (req.Version >= byIDSince) {
		return Request{}, refusal.New(errorcode.FetchSessionTopicIDError,
			"the session has topics by id, or by name, and the request has not")
	}
	if x.epoch == math.MaxInt32 {
		x.epoch = 0
	}
	x.epoch++
	x.nameLocked(req)
	x.forgetLocked(req.ForgottenTopics) // also what the request names, as in Kafka
	list.name(len(x.partitions), func(yield func(Partition) bool) {
		for i := range x.partitions {
			if !yield(x.partitions[i].Partition) {
				return
			}
		}
	})
	return Request{x, x.epoch, list}, nil
}

func (x *session) forgetLocked(topics []kmsg.FetchRequestForgottenTopic) {
	if len(topics) == 0 {
		return
	}
	forgotten := map[partitionKey]bool{}
	for _, t := range topics {
		for _, i := range t.Partitions {
			forgotten[partitionKey{t.Topic, t.TopicID, i}] = true
		}
	}
	x.partitions = slices.DeleteFunc(x.partitions, func(p sessionPartition) bool { return forgotten[p.partitionKey] })
}

// nameLocked changes and adds the partitions that a request names. It searches from the end, where those are that
// had records.
func (x *session) nameLocked(req *kmsg.FetchRequest) {
	count, named := partitionsOf(req)
	left := make(map[partitionKey]wanted, count)
	for p := range named {
		left[p.partitionKey] = p.wanted
	}
	for i := len(x.partitions) - 1; i >= 0 && len(left) > 0; i-- {
		p := &x.partitions[i]
		if last, found := left[p.partitionKey]; found {
			p.wanted = last
			delete(left, p.partitionKey)
		}
	}
	for p := range named {
		if last, isNew := left[p.partitionKey]; isNew {
			x.partitions = append(x.partitions, sessionPartition{Partition{p.partitionKey, last}, -1, -1})
			delete(left, p.partitionKey)
		}
	}
}

// Answer is the part of a response for one partition.
type Answer = kmsg.FetchResponseTopicPartition

// Respond calls answerOf for each partition of the request in order, and send for the answers that the client must
// receive. Neither may block. In a session it records what the client knows afterwards, and moves partitions with
// records to the end, so that none starves when responses are too small for all.
func (r *Request) Respond(answerOf func(*Watched) *Answer, send func(*Watched, *Answer)) {
	x := r.session
	if x != nil {
		x.mu.Lock()
		defer x.mu.Unlock()
	}
	if x == nil || x.epoch != r.next { // A client that did not wait for this response gets all, too.
		for _, named := range r.list.named {
			send(named, answerOf(named))
		}
		return
	}
	first := x.partitions[:0] // It never passes the partition that is being read.
	var last []sessionPartition
	for i, named := range r.list.named {
		a, p := answerOf(named), x.partitions[i]
		isNews := len(a.RecordBatches) > 0 || a.ErrorCode != errorcode.None || a.HighWatermark != p.highWatermark ||
			a.LogStartOffset != p.logStart || a.DivergingEpoch.EndOffset >= 0 || a.PreferredReadReplica >= 0
		if isNews {
			send(named, a)
		}
		p.highWatermark, p.logStart = a.HighWatermark, a.LogStartOffset
		if len(a.RecordBatches) > 0 {
			last = append(last, p)
		} else {
			first = append(first, p)
		}
	}
	x.partitions = append(first, last...)
}
