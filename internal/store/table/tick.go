package table

import "slices"

// This file has the rule for the rows that the Tick of a pipeline lists.
//
// A sweep lists all rows to change the few that are due. If each listed row counted as read, any change of another one would
// end the pipeline. But a report that adds the rows up must not be torn. So the listed rows count as read unless Tick changes
// one of them, or writes nothing at all. That is known only at its end, so the pipeline's earlier ticks decide whether a
// listing reserves its rows.

// listing is what the ticks of a worker have done with the rows of one table.
type listing uint8

const (
	listingUnknown listing = iota
	listingSweeps          // so far
	listingReports         // at least once
)

// BeginTick precedes a call of Tick.
func (w *Work) BeginTick() { w.isInTick = true }

// EndTick follows a call of Tick, which has sent or put something if hasWritten is set.
func (w *Work) EndTick(hasWritten bool) {
	w.isInTick = false
	for _, v := range w.views {
		if v.hasListed {
			v.endListing(hasWritten && !v.hasPutListed)
		}
	}
}

func (v *View) endListing(isReport bool) {
	w := v.work
	kind := listingSweeps
	if isReport {
		kind = listingReports
		v.NoteSeveralReads()
	}
	if w.listings == nil {
		w.listings = map[*Table]listing{}
	}
	w.listings[v.table] = max(w.listings[v.table], kind)
	for i := range v.rows {
		r := &v.rows[i]
		if r.isOnlyListed && !isReport {
			r.forget()
		}
		r.isListed = false
		r.isOnlyListed = false
	}
	v.hasListed = false
	v.hasPutListed = false
}

// reservesListed reports whether the rows that Tick lists make writers wait.
func (v *View) reservesListed() bool { return v.work.listings[v.table] != listingSweeps }

// HasListedOwnTable reports whether the running Tick has listed a table that its pipeline changes.
func (w *Work) HasListedOwnTable() bool {
	return slices.ContainsFunc(w.views, func(v *View) bool { return v.hasListed && v.table.isChangedBy(w.Pipeline.Group) })
}
