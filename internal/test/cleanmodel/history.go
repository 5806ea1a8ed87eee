package cleanmodel

import "math"

// History is what happened to a log.
type History struct {
	Written []*Batch // as they were appended, without those that were truncated or lost
	Passes  []Pass
	Start   int64 // log start: batches that end below it do not count
}

// Pass is one run of a cleaner, which may have stopped anywhere.
type Pass struct {
	Below      int64 // it may look at the offsets below this one
	Begin, End int64 // its time, ms
	Retention  int64 // of tombstones and markers, ms
	IsOncelog  bool  `json:"-"` // the marker of a commit has a retention of at most ten minutes
	Late       bool  `json:"-"` // the cleaner may count less time than has passed
	// SetBack is the sum of all steps by which the clock was set back before the pass, in ms. Retention passes
	// meanwhile, although the clock does not reach the horizon.
	SetBack int64 `json:"-"`
	// Last has the base offsets of the batches that were the last of their producers: see
	// LastBatches.
	Last map[int64]bool `json:"-"`
}

// retention returns the time from the pass to the delete horizon that it gives to a batch, in ms.
func (p *Pass) retention(b *Batch) int64 {
	if p.IsOncelog && b.Marker != nil && b.Marker.Commit {
		return min(p.Retention, 10*60*1000)
	}
	return p.Retention
}

// LastBatches returns the base offset of the batch that has the state of each producer: the last
// with data in its current epoch, otherwise its last marker.
func LastBatches(written []*Batch) map[int64]bool {
	last := map[int64]*Batch{}
	for _, b := range written {
		if l := last[b.Producer.ID]; b.Producer.ID >= 0 && (l == nil || !b.IsControl() || l.IsControl() || l.Producer.Epoch != b.Producer.Epoch) {
			last[b.Producer.ID] = b
		}
	}
	offsets := map[int64]bool{}
	for _, b := range last {
		offsets[b.BaseOffset] = true
	}
	return offsets
}

// facts is what follows from a history.
type facts struct {
	*History
	limit  int64             // the greatest limit of a pass
	marker map[*Batch]*Batch // of each transactional batch that has one
	newest map[string]int64  // by key: offset of the last record below the limit that counts
}

func (h *History) facts() *facts {
	f := &facts{History: h, marker: map[*Batch]*Batch{}, newest: map[string]int64{}}
	for _, p := range h.Passes {
		f.limit = max(f.limit, p.Below)
	}
	ongoing := map[int64][]*Batch{}
	for _, b := range h.Written {
		switch id := b.Producer.ID; {
		case b.Marker != nil:
			for _, data := range ongoing[id] {
				f.marker[data] = b
			}
			delete(ongoing, id)
		case b.IsTransactional() && !b.IsControl():
			ongoing[id] = append(ongoing[id], b)
		}
	}
	for _, b := range h.Written {
		for _, r := range b.Records {
			if f.counts(b) && !r.NullKey && r.Offset < f.limit {
				f.newest[r.Key] = r.Offset
			}
		}
	}
	return f
}

// counts reports whether a batch has data that is neither aborted nor undecided.
func (f *facts) counts(b *Batch) bool {
	return !b.IsControl() && (!b.IsTransactional() || f.marker[b] != nil && f.marker[b].Marker.Commit)
}

func (f *facts) aborted(b *Batch) bool { return f.marker[b] != nil && !f.marker[b].Marker.Commit }

// obsolete reports whether a record of data may be removed at once.
func (f *facts) obsolete(b *Batch, r *Record) bool {
	return f.aborted(b) || f.counts(b) && (r.NullKey || f.newest[r.Key] > r.Offset)
}

// horizons returns the least and the greatest delete horizon that a pass can have given to a batch,
// and whether a later pass can have found it reached.
func (f *facts) horizons(b *Batch) (least, most int64, reached bool) {
	least, most = math.MaxInt64, math.MinInt64
	due := int64(math.MaxInt64) // least, on a clock that is never set back
	for _, p := range f.Passes {
		if b.BaseOffset < p.Below {
			reached = reached || p.End+p.SetBack >= due
			due = min(due, p.Begin+p.SetBack+p.retention(b))
			least, most = min(least, p.Begin+p.retention(b)), max(most, p.End+p.retention(b))
		}
	}
	return least, most, reached
}

// alwaysLast reports whether a batch was the last of its producer in every pass that reached it.
func (f *facts) alwaysLast(b *Batch) bool {
	for _, p := range f.Passes {
		if b.BaseOffset < p.Below && !p.Last[b.BaseOffset] {
			return false
		}
	}
	return true
}
