package main

import (
	"slices"
	"time"

	"github.com/oncelog/oncelog/bench"
)

// kind is a kind of work.
type kind string

// Kinds of work.
const (
	appends      kind = "append"       // append values, from one or more writers
	reads        kind = "read"         // read everything back, checksums verified
	opens        kind = "open"         // open after kill -9, until the log takes an append
	transactions kind = "transactions" // transactions of one producer
)

// work is a kind of work with its sizes. It is also the configuration of a child process.
type work struct {
	Name    string
	What    string
	Kind    kind
	Flush   bool // an append returns when it is on the device
	Size    int  // of a value, in bytes
	Writers int
	Bytes   int64 // a round ends after that many, if its time is not over before
	// Buffered allows a log to keep appends in the memory of the process for a moment. Those that
	// always do are measured as without it; oncelog uses a Producer.
	Buffered bool
	Call     bench.Call // of oncelog; the others append as always
	First    bool       // oncelog reads in a new process in each round
	Fresh    bool       // every log reads in a new process in each round
	Timed    bool       // the latency of each append is measured

	Records, Partitions int // of a transaction

	Goal     float64 // smallest ratio to the best peer that oncelog should reach; 0: none
	Bare     bool    // the goal is a ratio to the bare calls, which leave no peer room to be much faster
	Headline bool    // the text and the page open with its ratio
}

const (
	roundBytes     = 1 << 30 // of a round of appends
	sustainedBytes = 2 << 30
	readBytes      = 64 << 20
	diskMost       = 12 << 30
)

// works lists all work.
var works = []work{
	{Name: "append/100B", What: "no flush, 1 writer, 100 B", Kind: appends, Size: 100, Writers: 1, Bytes: roundBytes},
	{Name: "append/1KiB", What: "no flush, 1 writer, 1 KiB", Kind: appends, Size: 1 << 10, Writers: 1, Bytes: roundBytes, Goal: 1.2, Headline: true},
	{Name: "append/16KiB", What: "no flush, 1 writer, 16 KiB", Kind: appends, Size: 16 << 10, Writers: 1, Bytes: roundBytes, Goal: 1},
	{Name: "append/64KiB", What: "no flush, 1 writer, 64 KiB", Kind: appends, Size: 64 << 10, Writers: 1, Bytes: roundBytes, Goal: 1},
	{Name: "append/16", What: "no flush, 16 writers, 1 KiB", Kind: appends, Size: 1 << 10, Writers: 16, Bytes: roundBytes, Goal: 1.3},
	{Name: "all/100B", What: "no flush, 1 writer, 100 B, 16 batches a call", Kind: appends, Call: bench.CallAll, Size: 100, Writers: 1, Bytes: roundBytes},
	{Name: "draft/100B", What: "no flush, 1 writer, 100 B, built in place", Kind: appends, Call: bench.CallDraft, Size: 100, Writers: 1, Bytes: roundBytes},
	{Name: "draft/1KiB", What: "no flush, 1 writer, 1 KiB, built in place", Kind: appends, Call: bench.CallDraft, Size: 1 << 10, Writers: 1, Bytes: roundBytes, Goal: 1.5, Headline: true},
	{Name: "draft/64KiB", What: "no flush, 1 writer, 64 KiB, built in place", Kind: appends, Call: bench.CallDraft, Size: 64 << 10, Writers: 1, Bytes: roundBytes},
	{Name: "buffered/100B", What: "buffered, 1 writer, 100 B", Kind: appends, Buffered: true, Size: 100, Writers: 1, Bytes: roundBytes, Goal: 1.1},
	{Name: "buffered/1KiB", What: "buffered, 1 writer, 1 KiB", Kind: appends, Buffered: true, Size: 1 << 10, Writers: 1, Bytes: roundBytes, Goal: 1.1},
	{Name: "flush/100B", What: "flush each, 1 writer, 100 B", Kind: appends, Flush: true, Size: 100, Writers: 1, Bytes: roundBytes, Timed: true, Goal: 0.95, Bare: true},
	{Name: "flush/1", What: "flush each, 1 writer, 1 KiB", Kind: appends, Flush: true, Size: 1 << 10, Writers: 1, Bytes: roundBytes, Timed: true, Goal: 0.95, Bare: true},
	{Name: "flush/64KiB", What: "flush each, 1 writer, 64 KiB", Kind: appends, Flush: true, Size: 64 << 10, Writers: 1, Bytes: roundBytes, Timed: true, Goal: 1},
	{Name: "flush/16", What: "flush each, 16 writers, 1 KiB", Kind: appends, Flush: true, Size: 1 << 10, Writers: 16, Bytes: roundBytes, Timed: true, Goal: 1.7, Headline: true},
	{Name: "flush/64", What: "flush each, 64 writers, 1 KiB", Kind: appends, Flush: true, Size: 1 << 10, Writers: 64, Bytes: roundBytes, Timed: true, Goal: 1},
	{Name: "read/1KiB", What: "read back 64 MiB of 1 KiB, cached", Kind: reads, Size: 1 << 10, Writers: 1, Bytes: readBytes, Goal: 1.1, Headline: true},
	{Name: "read/16KiB", What: "read back 64 MiB of 16 KiB, cached", Kind: reads, Size: 16 << 10, Writers: 1, Bytes: readBytes, Goal: 1.5},
	{Name: "read/first", What: "first scan in a process, 64 MiB of 16 KiB, cached", Kind: reads, First: true, Size: 16 << 10, Writers: 1, Bytes: readBytes, Goal: 0.8},
	{Name: "fresh/1KiB", What: "all in new processes, 64 MiB of 1 KiB, cached", Kind: reads, Fresh: true, Size: 1 << 10, Writers: 1, Bytes: readBytes, Goal: 0.7},
	{Name: "fresh/16KiB", What: "all in new processes, 64 MiB of 16 KiB, cached", Kind: reads, Fresh: true, Size: 16 << 10, Writers: 1, Bytes: readBytes, Goal: 0.7},
	{Name: "open/killed", What: "open after kill -9, 64 MiB written", Kind: opens, Size: 16 << 10, Writers: 1, Bytes: readBytes, Goal: 1},
	{Name: "transactions/1x1", What: "transactions of 1 record", Kind: transactions, Size: 100, Writers: 1, Records: 1, Partitions: 1, Bytes: roundBytes, Timed: true, Goal: 20, Headline: true},
	{Name: "transactions/10x10", What: "transactions of 10 records in each of 10 partitions", Kind: transactions, Size: 100, Writers: 1, Records: 10, Partitions: 10, Bytes: roundBytes, Timed: true, Goal: 8},
	{Name: "transactions/flush", What: "transactions of 1 record, flushed", Kind: transactions, Flush: true, Size: 100, Writers: 1, Records: 1, Partitions: 1, Bytes: roundBytes, Timed: true, Goal: 20},
	// Last, because the machine is busy with its memory for a while afterwards.
	{Name: "sustained/1KiB", What: "no flush, 1 writer, 1 KiB, up to 2 GiB", Kind: appends, Size: 1 << 10, Writers: 1, Bytes: sustainedBytes, Timed: true, Goal: 1},
}

func workNames() (names []string) {
	for _, w := range works {
		names = append(names, w.Name)
	}
	return names
}

// touched returns how much memory to touch before a round, after one of so many appends or
// transactions. A round may be twice as fast as the last, and logs add bytes to each value.
func (w *work) touched(last int64) int64 {
	const added = 72 // by oncelog, which adds most
	values := min(2*last*int64(max(1, w.Records*w.Partitions)), w.Bytes/int64(w.Size))
	return values * int64(w.Size+added)
}

// sustained is how many times as long as others a round of sustained work may take.
const sustained = 10

func (w *work) length(s *settings) time.Duration {
	if w.Bytes == sustainedBytes {
		return sustained * s.length
	}
	return s.length
}

// wants reports whether a peer is measured with some work.
func (s *settings) wants(p *peer, w *work) bool {
	if p.name != oursName && (w.First || p.name == laterName) {
		return w.First && p.name == laterName
	}
	if p.name != oursName && len(s.peers) > 0 && !slices.Contains(s.peers, p.name) {
		return false
	}
	switch {
	case w.Kind == transactions:
		return p.transactions
	case w.Kind == reads:
		return !p.writeOnly && (p.reopens || !w.Fresh)
	case w.Buffered:
		return p.name == oursName || p.forgets()
	case (w.Kind == opens || w.Bytes == sustainedBytes) && !p.reopens:
		return false
	}
	return w.Flush || w.Kind != appends || !p.alwaysFlushes
}
