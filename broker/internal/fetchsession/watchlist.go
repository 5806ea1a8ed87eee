package fetchsession

import (
	"hash/maphash"
	"iter"
	"sync"
	"time"

	"github.com/oncelog/oncelog/broker/internal/memory"
	"github.com/oncelog/oncelog/log"
)

// Watchlist has the partitions that the recent fetches of one connection have named, with or without a session.
//
// Most partitions of a consumer have nothing new. Once a Fetch has checked such a partition and found it read to its
// end, the partition is idle. Later fetches answer it from the offsets in the list, and its watch stays with the log
// between them. The offsets decide whether it is still idle, and the watch only ends a wait: a producer can get its
// response before the watch is notified, and the next Fetch must have its records.
//
// The list is a cache, so it can be emptied whenever no Fetch uses it. One Fetch at a time uses it, from Cache.Begin
// to End, and is charged for it meanwhile. Expire may be called concurrently.
//
// Without the list, a few hundred idle consumers would keep a core busy with checking, reading and watching their
// partitions. A change of the ACLs, the user, the node's role or the term makes a Fetch check all partitions again.
// During a wait, a Fetch counts the new batches of the one partition that has changed. The list belongs to the
// connection and not to the fetch session, because many clients use no session, and the number of sessions is limited.
//
// Between two fetches, the list counts against the memory of waiting consumers. The broker empties it after two minutes
// without a Fetch, and within half a second while more than half of that memory is in use. The next Fetch then checks
// and reads all its partitions.
type Watchlist struct {
	// Of the Fetch that uses the list, and otherwise guarded by mu.
	terms     Terms
	known     []Watched  // never grows beyond its capacity, because the logs point to its watches
	slots     []int32    // hash table with linear probing; an index in known plus 1, or 0 if the slot is free
	named     []*Watched // the partitions of the latest request, in its order
	notified  chan int   // indexes in known, with room for all
	nameBytes int        // of the topics in known

	mu sync.Mutex // before the lock of the account, and those of the logs' waiters
	// Guarded by mu.
	ended time.Time    // when the last Fetch ended; zero while one uses the list, and after it was emptied
	claim memory.Claim // holds Bytes between two fetches
}

// Terms has all that the checks of a partition depend on, apart from its log and its part of the request.
type Terms struct {
	Role      int64 // the serial number of the broker's role
	Term      int32 // of the cluster, or 0
	ACLs      any   // their version
	User      string
	Replica   bool // the client claims to be a broker
	Isolation log.Isolation
}

const (
	// watchedBytes is what the list and the log keep for a partition, without the name of its topic.
	watchedBytes = 240
	// spareMin is the least room for further partitions in the list of a client that changes them.
	spareMin = 16
)

// NewWatchlist returns an empty list, which is charged to an account between fetches. The caller must close it.
func NewWatchlist(account *memory.Account) *Watchlist { return &Watchlist{claim: account.Claim(0)} }

// Partitions returns the partitions of the request, in the order in which they are answered.
func (w *Watchlist) Partitions() []*Watched { return w.named }

// Bytes returns the memory of the list.
func (w *Watchlist) Bytes() int { return watchedBytes*cap(w.known) + w.nameBytes }

// SetTerms sets the terms of the checks that follow. If they have changed, no partition is idle any more.
func (w *Watchlist) SetTerms(t Terms) {
	if t == w.terms {
		return
	}
	w.terms = t
	for i := range w.known {
		w.known[i].idle = false
	}
}

// begin passes the list to a Fetch.
func (w *Watchlist) begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = time.Time{}
	w.claim.Close()
}

// End ends the use of the list by a Fetch. It empties the list if the account has no room for it.
func (w *Watchlist) End() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.claim.TryTake(w.Bytes()) {
		w.emptyLocked()
		return
	}
	w.ended = time.Now()
}

// Expire empties the list if it was last used before a time.
func (w *Watchlist) Expire(before time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.ended.IsZero() && w.ended.Before(before) {
		w.emptyLocked()
	}
}

// Close empties the list. No Fetch may use it.
func (w *Watchlist) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.emptyLocked()
}

func (w *Watchlist) emptyLocked() {
	w.forgetAll()
	w.terms = Terms{}
	w.ended = time.Time{}
	w.claim.Close()
}

func (w *Watchlist) forgetAll() {
	for i := range w.known {
		w.known[i].watch.Stop()
	}
	w.known, w.slots, w.named = nil, nil, nil
	w.notified = nil
	w.nameBytes = 0
}

// name sets the partitions of a request, of which there are at most count. One that is named again keeps its place
// and gets the last values, as in Kafka.
//
// The partitions that a request leaves out stay known, because Java's consumer leaves out those whose records it has
// not processed yet. The list begins anew when it is full or far too large.
func (w *Watchlist) name(count int, partitions iter.Seq[Partition]) {
	if room := cap(w.known); room < count || room > 4*count+spareMin {
		w.renew(count)
	}
	for !w.tryName(partitions) {
		w.renew(count + count/8 + spareMin)
	}
}

// renew replaces the list by an empty one with room for so many partitions.
func (w *Watchlist) renew(room int) {
	w.forgetAll()
	w.known = make([]Watched, 0, room)
	w.slots = make([]int32, 2*room)
	w.named = make([]*Watched, 0, room)
	w.notified = make(chan int, room)
}

// tryName is name for a list that may lack room. It reports whether all partitions have fitted.
func (w *Watchlist) tryName(partitions iter.Seq[Partition]) bool {
	for _, p := range w.named {
		p.named = false
	}
	w.named = w.named[:0]
	for asked := range partitions {
		p := w.find(asked.partitionKey)
		if p == nil {
			return false
		}
		if p.wanted != asked.wanted {
			p.wanted = asked.wanted
			p.idle = false
		}
		if !p.named {
			p.named = true
			w.named = append(w.named, p)
		}
	}
	return true
}

var slotSeed = maphash.MakeSeed()

// find returns a partition, and adds it if it is not known. It returns nil if there is no room for that. A map
// would take a third more memory for each partition of a waiting consumer.
func (w *Watchlist) find(key partitionKey) *Watched {
	slot := maphash.Comparable(slotSeed, key) % uint64(len(w.slots))
	for w.slots[slot] != 0 {
		if p := &w.known[w.slots[slot]-1]; p.partitionKey == key {
			return p
		}
		slot = (slot + 1) % uint64(len(w.slots))
	}
	index := len(w.known)
	if index == cap(w.known) {
		return nil
	}
	w.known = w.known[:index+1]
	w.slots[slot] = int32(index + 1)
	w.nameBytes += len(key.Topic)
	p := &w.known[index]
	p.partitionKey, p.number = key, int32(index)
	return p
}
