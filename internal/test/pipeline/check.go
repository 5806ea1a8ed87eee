package pipeline

import (
	"errors"
	"fmt"
)

// Check compares a state with all notes about the directory. Set recovered if a run has
// called TakeOver since the last one ended: then outputs and offsets must match exactly.
// Otherwise some partitions of a decided transaction may have their marker, and others
// not.
func (p *Plan) Check(l *State, notes []Note, recovered bool) error {
	c := &checker{Plan: p, state: l, recovered: recovered, history: newHistory(p, notes), shown: map[Source][]Attempt{}, undecided: map[Source]bool{}}
	for i := range l.Outputs {
		c.output(&l.Outputs[i])
		c.remembers(i)
	}
	c.once()
	for n := range l.Input {
		c.input(n)
	}
	if recovered {
		c.whole()
	}
	return errors.Join(c.errs...)
}

// history has the content of the notes.
type history struct {
	fed      []int64 // by input partition: acknowledged input records
	promised []int64 // by input partition: offset of an acknowledged commit
	begun    map[Attempt]bool
	asked    map[Attempt]bool // asked to be committed
	over     map[Attempt]bool // aborted or refused
	covers   map[Attempt][]Note
	seen     map[int][]Note // by output partition
}

func newHistory(p *Plan, notes []Note) *history {
	h := &history{
		fed: make([]int64, p.Input.Partitions), promised: make([]int64, p.Input.Partitions),
		begun: map[Attempt]bool{}, asked: map[Attempt]bool{}, over: map[Attempt]bool{}, covers: map[Attempt][]Note{},
		seen: map[int][]Note{},
	}
	for _, n := range notes {
		switch n.Kind {
		case Fed:
			h.fed[n.Partition] = max(h.fed[n.Partition], n.Next)
		case Begins:
			h.begun[n.Attempt] = true
		case Covers:
			h.covers[n.Attempt] = append(h.covers[n.Attempt], n)
		case Commits:
			h.asked[n.Attempt] = true
		case GivesUp, Refused:
			h.over[n.Attempt] = true
		case Seen:
			h.seen[n.Partition] = append(h.seen[n.Partition], n)
		case Committed:
			for _, c := range h.covers[n.Attempt] {
				h.promised[c.Partition] = max(h.promised[c.Partition], c.Next)
			}
		}
	}
	return h
}

// mayShow reports whether readers at ReadCommitted may see records of an attempt.
func (h *history) mayShow(a Attempt) bool { return h.asked[a] && !h.over[a] }

// checker checks one state.
type checker struct {
	*Plan
	*history
	state     *State
	recovered bool
	shown     map[Source][]Attempt // at ReadCommitted
	undecided map[Source]bool      // after the last stable offset, in transactions that may be committed
	errs      []error
}

// errorsMax is the largest number of errors that Check returns.
const errorsMax = 10

func (c *checker) fail(format string, args ...any) {
	if len(c.errs) < errorsMax {
		c.errs = append(c.errs, fmt.Errorf(format, args...))
	}
}

// output checks that the records at ReadCommitted are below the last stable offset, exist
// at ReadUncommitted too, are in the order of their input, and belong to attempts that
// were committed.
func (c *checker) output(o *Output) {
	if c.recovered && o.LastStable != o.HighWatermark {
		c.fail("%s: the last stable offset %d is behind the high watermark %d, and no transaction is ongoing", o.TopicPartition, o.LastStable, o.HighWatermark)
	}
	left := o.Committed
	last := map[int]int64{} // by input partition
	for _, f := range o.Uncommitted {
		if !c.begun[f.Attempt] {
			c.fail("%s: %+v is of an unknown attempt", o.TopicPartition, f)
		}
		if f.Offset >= o.LastStable {
			if c.mayShow(f.Attempt) {
				c.undecided[f.Source] = true
			}
			continue
		}
		if len(left) == 0 || left[0] != f {
			continue // aborted
		}
		left = left[1:]
		c.shown[f.Source] = append(c.shown[f.Source], f.Attempt)
		if !c.mayShow(f.Attempt) {
			c.fail("%s: %+v is shown, of an attempt that was not committed", o.TopicPartition, f)
		}
		if before, ok := last[f.Source.Partition]; ok && f.Source.N <= before {
			c.fail("%s: %+v is shown behind record %d", o.TopicPartition, f, before)
		}
		last[f.Source.Partition] = f.Source.N
	}
	if len(left) > 0 {
		c.fail("%s: %+v is shown at ReadCommitted, and not, or behind the last stable offset %d, at ReadUncommitted", o.TopicPartition, left[0], o.LastStable)
	}
}

// remembers checks that records that a reader has seen are still at the same offset.
func (c *checker) remembers(output int) {
	o := &c.state.Outputs[output]
	at := make(map[int64]Attempt, len(o.Committed))
	for _, f := range o.Committed {
		at[f.Offset] = f.Attempt
	}
	for _, n := range c.seen[output] {
		if a, ok := at[n.From]; !ok || a != n.Attempt {
			c.fail("%s: a reader saw a record of attempt %v at offset %d, which does not show it (last stable offset %d)", o.TopicPartition, n.Attempt, n.From, o.LastStable)
		}
	}
}

// once checks that no input record has two output records.
func (c *checker) once() {
	for s, by := range c.shown {
		if len(by) > 1 {
			c.fail("input record %v is doubled: shown by attempts %v", s, by)
		}
	}
}

// input checks that all acknowledged input records exist, and that all below the
// committed offset have an output record.
func (c *checker) input(n int) {
	records, offset := c.state.Input[n], c.state.Offsets[n]
	if records < c.fed[n] {
		c.fail("input partition %d has %d records, %d were acknowledged", n, records, c.fed[n])
	}
	if offset < c.promised[n] {
		c.fail("input partition %d: committed offset %d, a commit of %d was acknowledged", n, offset, c.promised[n])
	}
	if offset > records || offset > 0 && !c.committable(n, offset) {
		c.fail("input partition %d: committed offset %d, which no attempt committed (%d records)", n, offset, records)
	}
	for s := (Source{n, 0}); s.N < max(offset, c.promised[n]); s.N++ {
		if len(c.shown[s]) == 0 && (c.recovered || !c.undecided[s]) {
			c.fail("input record %v is lost: the offset %d is committed, it is not in the output", s, offset)
		}
	}
	for s, by := range c.shown {
		if s.Partition == n && (s.N >= records || c.recovered && s.N >= offset) {
			c.fail("input record %v is in the output by %v, and the committed offset is %d (%d records)", s, by, offset, records)
		}
	}
}

// committable reports whether an attempt that may be committed ends at this offset.
func (c *checker) committable(partition int, offset int64) bool {
	for a, covers := range c.covers {
		for _, cover := range covers {
			if cover.Partition == partition && cover.Next == offset && c.mayShow(a) {
				return true
			}
		}
	}
	return false
}

// whole checks that readers see all records of an attempt, or none.
func (c *checker) whole() {
	for a, covers := range c.covers {
		all, shown := int64(0), int64(0)
		for _, cover := range covers {
			all += cover.Next - cover.From
			for s := (Source{cover.Partition, cover.From}); s.N < cover.Next; s.N++ {
				for _, by := range c.shown[s] {
					if by == a {
						shown++
					}
				}
			}
		}
		if shown > 0 && shown < all {
			c.fail("attempt %v is torn: %d of its %d records are shown", a, shown, all)
		}
	}
}
