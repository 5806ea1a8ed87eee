package broker

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
)

// A client with many partitions names them once, in a session. Its next requests have only
// those whose offset has changed, and the responses only those with something new.

// Limits of sessions. When all are in use, a client gets none and names all partitions each time.
const (
	sessionsMax    = 1000
	sessionIdleMax = 2 * time.Minute // then another client may take its place
)

// Epochs of a request that do not continue a session.
const (
	epochOpens  = 0  // opens a session
	epochCloses = -1 // closes the session, if there is one, and opens none
)

// fetchPartition is a partition that a client reads.
type fetchPartition struct {
	partitionKey
	leaderEpoch int32
	lastEpoch   int32 // of the record before offset; -1: the client does not say
	offset      int64
	bytesMax    int32
}

// partitionKey names a partition as the client does.
type partitionKey struct {
	topic string // "" if the client gives the id
	id    oncelog.TopicID
	index int32
}

// partitionsOf returns the partitions that a request names.
func partitionsOf(req *kmsg.FetchRequest) []fetchPartition {
	var list []fetchPartition
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			list = append(list, fetchPartition{partitionKey{t.Topic, t.TopicID, p.Partition}, p.CurrentLeaderEpoch, p.LastFetchedEpoch, p.FetchOffset, p.PartitionMaxBytes})
		}
	}
	return list
}

// sessionPartition is a partition of a session, with what the client knows of it.
type sessionPartition struct {
	fetchPartition
	highWatermark, logStart int64 // -1: nothing, or an error
}

// session is what the broker remembers of a client that reads.
type session struct {
	id   int32
	byID bool // topics are given by id

	mu sync.Mutex // leaf
	// Guarded by mu.
	epoch      int32 // of the next request
	partitions []sessionPartition
}

// sessions are the sessions of all clients.
type sessions struct {
	mu sync.Mutex // leaf
	// Guarded by mu.
	open map[int32]*session
	used map[int32]time.Time
}

// sessionRequest is what a request reads.
type sessionRequest struct {
	*session         // nil: none
	next       int32 // epoch of the next request in the session
	partitions []fetchPartition
}

// begin applies what a request says about its session.
func (s *sessions) begin(req *kmsg.FetchRequest) (sessionRequest, error) {
	named := partitionsOf(req)
	if req.SessionEpoch == epochOpens || req.SessionEpoch == epochCloses || req.Version < 7 {
		s.close(req.SessionID)
		if req.SessionEpoch != epochOpens || req.Version < 7 || len(named) == 0 {
			return sessionRequest{partitions: named}, nil
		}
		return sessionRequest{s.new(named, req.Version >= fetchByID), 1, named}, nil
	}
	s.mu.Lock()
	x := s.open[req.SessionID]
	if x != nil {
		s.used[x.id] = time.Now()
	}
	s.mu.Unlock()
	switch {
	case x == nil:
		return sessionRequest{}, &refusal{errorcode.FetchSessionIDNotFound, "there is no such session"}
	case x.byID != (req.Version >= fetchByID):
		return sessionRequest{}, &refusal{errorcode.FetchSessionTopicIDError, "the session has topics by id, or by name, and the request has not"}
	}
	r, err := x.update(req, named)
	if err == nil && len(r.partitions) == 0 {
		s.close(x.id)
		return sessionRequest{}, nil
	}
	return r, err
}

// new opens a session. It returns nil if there are as many as possible and all are in use.
func (s *sessions) new(named []fetchPartition, byID bool) *session {
	x := &session{byID: byID, epoch: 1}
	for _, p := range named {
		x.partitions = append(x.partitions, sessionPartition{p, -1, -1})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open, s.used = map[int32]*session{}, map[int32]time.Time{}
	}
	if len(s.open) >= sessionsMax && !s.evictLocked() {
		return nil
	}
	for x.id == 0 || s.open[x.id] != nil {
		x.id = rand.Int32()
	}
	s.open[x.id], s.used[x.id] = x, time.Now()
	return x
}

// evictLocked removes a session that was not used for long, and reports whether there was one.
func (s *sessions) evictLocked() bool {
	for id, used := range s.used {
		if time.Since(used) > sessionIdleMax {
			delete(s.open, id)
			delete(s.used, id)
			return true
		}
	}
	return false
}

func (s *sessions) close(id int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, id)
	delete(s.used, id)
}

// update adds, changes and removes the partitions that a request names, and returns all.
func (x *session) update(req *kmsg.FetchRequest, named []fetchPartition) (sessionRequest, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if req.SessionEpoch != x.epoch {
		return sessionRequest{}, &refusal{errorcode.InvalidFetchSessionEpoch, "the request is not the next one of its session"}
	}
	if x.epoch == math.MaxInt32 {
		x.epoch = 0
	}
	x.epoch++
	x.forgetLocked(req.ForgottenTopics)
	if len(named) > 0 {
		x.nameLocked(named)
	}
	r := sessionRequest{x, x.epoch, make([]fetchPartition, len(x.partitions))}
	for i := range x.partitions {
		r.partitions[i] = x.partitions[i].fetchPartition
	}
	return r, nil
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

func (x *session) nameLocked(named []fetchPartition) {
	at := make(map[partitionKey]int, len(x.partitions))
	for i := range x.partitions {
		at[x.partitions[i].partitionKey] = i
	}
	for _, p := range named {
		if i, known := at[p.partitionKey]; known {
			x.partitions[i].fetchPartition = p
		} else {
			at[p.partitionKey] = len(x.partitions)
			x.partitions = append(x.partitions, sessionPartition{p, -1, -1})
		}
	}
}

// changed reports for each partition of a response whether the client has to get it, and
// remembers what it knows then. Partitions with records go behind the others, so that all get
// their turn if a response has no room for all.
func (r *sessionRequest) changed(answers []kmsg.FetchResponseTopicPartition) []bool {
	x := r.session
	news := make([]bool, len(answers))
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.epoch != r.next { // the client did not wait for this response: it gets all
		for i := range news {
			news[i] = true
		}
		return news
	}
	var first, last []sessionPartition
	for i := range answers {
		a, p := &answers[i], x.partitions[i]
		news[i] = len(a.RecordBatches) > 0 || a.ErrorCode != errorcode.None || a.HighWatermark != p.highWatermark || a.LogStartOffset != p.logStart || a.DivergingEpoch.EndOffset >= 0
		p.highWatermark, p.logStart = a.HighWatermark, a.LogStartOffset
		if len(a.RecordBatches) > 0 {
			last = append(last, p)
		} else {
			first = append(first, p)
		}
	}
	x.partitions = append(first, last...)
	return news
}
