package table

import (
	"context"
	"slices"
)

// This file has the rule for the rows that the Tick of a pipeline lists.
//
// A sweep lists all rows to change the few that are due. If each listed row counted as read, any change of another one would
// make its writer wait, or end the pipeline. But a report that adds the rows up must not be torn, even if it keeps its total
// in one of them. So the listed rows count as read unless Tick writes nothing, or is a sweep: it deletes a listed row, or puts
// a row while the listing shows that row. That is known only at its end, so a listing reserves its rows unless the worker's
// earlier ticks have been sweeps.

// listing is what the ticks of a worker have done with the rows of one table.
type listing uint8

const (
	listingUnknown listing = iota
	listingSweeps          // so far
	listingReports         // at least once
)

// BeginTick precedes a call of Tick.
func (w *Work) BeginTick() { w.isInTick = true }

// EndTick follows a call of Tick. mayHaveWritten is set if that has sent or put something, or may leave that to Flush.
func (w *Work) EndTick(ctx context.Context, mayHaveWritten bool) {
	w.isInTick = false
	for _, v := range w.views {
		if v.hasListed {
			v.endListing(ctx, mayHaveWritten && !v.hasSwept)
		}
	}
}

func (v *View) endListing(ctx context.Context, isReport bool) {
	w := v.work
	kind := listingUnknown
	switch {
	case isReport:
		kind = listingReports
		v.NoteSeveralReads(ctx)
	case v.hasSwept:
		kind = listingSweeps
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
	v.hasSwept = false
}

// reservesListed reports whether the rows that Tick lists make writers wait.
func (v *View) reservesListed() bool { return v.work.listings[v.table] != listingSweeps }

// HasListedOwnTable reports whether the running Tick has listed a table that its pipeline changes.
func (w *Work) HasListedOwnTable() bool {
	return slices.ContainsFunc(w.views, func(v *View) bool { return v.hasListed && v.table.isChangedBy(w.Pipeline.Group) })
}
