package kill

import (
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
)

// known is the parent's knowledge of a life so far. It has the content of the last
// snapshot, which must not be lost again, and the acknowledged batches.
type known struct {
	workload *workload
	created  bool      // the topics exist
	seen     []content // by place
	streams  map[stream]stored
	tally    tally
}

// stream are the batches of one writer in one partition.
type stream struct{ writer, at int }

// stored is the last stored batch of a stream. Its offset is −1 if its records were
// deleted before the offset became known.
type stored struct {
	n    int
	base int64
}

// tally counts events, for the log and for a check that every kind of event occurred.
type tally struct {
	acked      int // appends that were acknowledged
	unanswered int // appends without an answer whose batch was stored
	lost       int // appends without an answer whose batch was not stored
	unordered  int // batches that were published before the kill and lost
	large      int // batches of more than 256 KiB that survived
	deleted    int64
	bytes      int64 // of the batches that survived
}

// Batches above largeBytes are normally written once, and those up to smallBytes fit in
// any.
const (
	largeBytes = 256 << 10
	smallBytes = 4 << 10
)

func newKnown(s *workload) *known {
	return &known{workload: s, seen: make([]content, len(places)), streams: map[stream]stored{}}
}

// snapshot is the content of a directory at one time.
type snapshot struct {
	found   []content
	records []record // of the child that was killed before the snapshot
	// ordered is set if the child used the journal. Then a batch at level fsync survives
	// only together with all that were published before it was sent.
	ordered bool
}

// check compares a snapshot with k, and adds it to k if it is correct.
func (k *known) check(l snapshot) error {
	var errs []error
	r := newRound(l.records)
	for i := range places {
		j := &checker{known: k, round: r, at: i, place: &places[i], before: &k.seen[i], found: &l.found[i]}
		j.partition()
		errs = append(errs, j.errs...)
	}
	if l.ordered {
		errs = append(errs, k.closure(r, l.found))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	k.learn(l.found, r)
	return nil
}

// name identifies a batch.
type name struct{ writer, n int }

// round has the content of the records of one child.
type round struct {
	sent      map[name]int   // index of the record of its sending
	published map[name]int   // index of the record of its publication, for appends that do not wait
	base      map[name]int64 // base offset of published or acknowledged batches
	acked     []record
	gone      map[name]bool
	deletions map[int]int64 // largest offset of a deletion that began, by place
	starts    map[int]int64 // log start after completed deletions, by place
	survivors map[name]bool // sent batches that were stored; set by the checks of the partitions
}

func newRound(records []record) *round {
	r := &round{
		sent: map[name]int{}, published: map[name]int{}, base: map[name]int64{}, gone: map[name]bool{},
		deletions: map[int]int64{}, starts: map[int]int64{}, survivors: map[name]bool{},
	}
	for i, rec := range records {
		who := name{rec.writer, rec.n}
		switch rec.kind {
		case sends:
			r.sent[who] = i
		case published:
			r.published[who], r.base[who] = i, rec.base
		case acked:
			r.acked, r.base[who] = append(r.acked, rec), rec.base
		case knownGone:
			r.gone[who] = true
		case deletes:
			r.deletions[rec.writer] = max(r.deletions[rec.writer], int64(rec.n))
		case deleted:
			r.starts[rec.writer] = max(r.starts[rec.writer], int64(rec.n))
		}
	}
	return r
}

// checker checks one partition.
type checker struct {
	*known
	*round
	at     int
	place  *place
	before *content
	found  *content
	errs   []error
}

func (j *checker) fail(format string, args ...any) {
	j.errs = append(j.errs, fmt.Errorf("%v: "+format, append([]any{j.place.TopicPartition}, args...)...))
}

func (j *checker) partition() {
	c := j.found
	if c.missing && j.created {
		j.fail("the partition is gone")
		return
	}
	if c.high != c.published || c.end != c.published {
		j.fail("read up to %d, high watermark %d, log end %d: want all equal after an opening", c.end, c.high, c.published)
	}
	j.offsets()
	j.newer(j.older())
	j.logStart()
	j.acknowledged()
}

// offsets checks that every offset exists exactly once.
func (j *checker) offsets() {
	c := j.found
	if len(c.batches) == 0 {
		if c.start != c.end {
			j.fail("no batch from %d to %d", c.start, c.end)
		}
		return
	}
	if first := c.batches[0]; first.base > c.start || first.next <= c.start {
		j.fail("the log start is %d, the first batch has %d to %d", c.start, first.base, first.next-1)
	}
	for i, h := range c.batches[1:] {
		if before := c.batches[i]; h.base != before.next {
			j.fail("behind offset %d follows %d", before.next-1, h.base)
		}
	}
}

// logStart checks that the log start moved only because of deletions, and only forward.
func (j *checker) logStart() {
	start, least := j.found.start, max(j.before.start, j.starts[j.at])
	switch {
	case start < least:
		j.fail("the log start is %d, and was at %d", start, least)
	case start > j.found.end:
		j.fail("the log start %d is behind the end %d", start, j.found.end)
	case !j.place.topic.kept && start > 0:
		j.fail("the log start is %d, but nothing is deleted here", start)
	case start > max(least, j.deletions[j.at]):
		// Retention deleted these records. It keeps a minimum number of bytes, some of
		// which may have been lost since.
		kept := int64(0)
		for _, h := range j.found.batches {
			kept += int64(h.size)
		}
		for who := range j.sent {
			if j.workload.writers[who.writer].at(who.n) == j.at && !j.survivors[who] {
				kept += j.size(who)
			}
		}
		if kept < keptSegments*j.workload.segmentBytes {
			j.fail("the log start is %d, no deletion went that far, and retention left only %d bytes", start, kept)
		}
	}
}

func (j *checker) size(who name) int64 {
	b, err := j.workload.build(new(batch.Builder), nil, &j.workload.writers[who.writer], who.n)
	if err != nil {
		j.fail("%v", err)
	}
	return int64(len(b))
}

// older checks that the batches of the last snapshot are still there, before all others.
// It returns the new ones.
func (j *checker) older() (added []held) {
	before := j.before.batches
	for len(before) > 0 && before[0].next <= j.found.start {
		before = before[1:]
	}
	for i, h := range before {
		if i >= len(j.found.batches) || j.found.batches[i] != h {
			got := "nothing"
			if i < len(j.found.batches) {
				got = fmt.Sprintf("%+v", j.found.batches[i])
			}
			j.fail("%+v was seen here before, now there is %s", h, got)
			return nil
		}
	}
	return j.found.batches[len(before):]
}

// newer checks that new batches were sent by the last child, are unchanged, and follow
// the previous batch of their producer.
func (j *checker) newer(added []held) {
	var builder batch.Builder
	var buffer []byte
	last := map[int]int{} // by writer
	for _, h := range added {
		who, w := name{h.writer, h.n}, &j.workload.writers[h.writer]
		if _, ok := j.sent[who]; !ok {
			j.fail("%+v was not sent by the last child", h)
			continue
		}
		j.survivors[who] = true
		b, err := j.workload.build(&builder, buffer[:0], w, h.n)
		if err != nil {
			j.fail("%v", err)
			return
		}
		buffer = b
		if len(b) != h.size || sumOf(b) != h.sum || h.next-h.base != int64(w.records) {
			j.fail("%+v is not what was sent", h)
		}
		if base, ok := j.base[who]; ok && base != h.base {
			j.fail("%+v was answered with offset %d", h, base)
		}
		before, ok := last[h.writer]
		if !ok {
			before = j.lastBefore(h)
		}
		last[h.writer] = h.n
		if h.n != before+len(w.route) {
			j.fail("%+v follows batch %d of its producer", h, before)
		}
	}
}

// lastBefore returns the batch of the stream that precedes the first new one.
func (j *checker) lastBefore(h held) int {
	w := &j.workload.writers[h.writer]
	before := name{h.writer, h.n - len(w.route)}
	if j.gone[before] || j.known.deleted(j.round, j.found, before) {
		return before.n
	}
	if s, ok := j.streams[stream{h.writer, j.at}]; ok {
		return s.n
	}
	return slices.Index(w.route, j.at) - len(w.route)
}

// acknowledged checks that acknowledged batches are at their offset.
func (j *checker) acknowledged() {
	at := map[int64]held{}
	for _, h := range j.found.batches {
		at[h.base] = h
	}
	for _, a := range j.acked {
		w := &j.workload.writers[a.writer]
		if w.at(a.n) != j.at || j.known.deleted(j.round, j.found, name{a.writer, a.n}) {
			continue
		}
		if h, ok := at[a.base]; !ok || h.writer != a.writer || h.n != a.n {
			j.fail("batch %d of writer %d was acknowledged at offset %d, there is %+v (log end %d)", a.n, a.writer, a.base, h, j.found.end)
		}
	}
	for who := range j.gone {
		if j.workload.writers[who.writer].at(who.n) == j.at && !j.place.topic.kept {
			j.fail("batch %d of writer %d was refused as stored before, and never seen", who.n, who.writer)
		}
	}
}
