package log

import (
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
)

// showEnded makes a read-only log show a decided transaction as ended, as if it had the marker
// that recovery will append. It changes nothing on disk, and has no effect if the transaction
// is not ongoing here. Errors: ErrClosed; ErrNotReadOnly if the log is open for writing and
// takes the marker itself.
func (l *Log) showEnded(m batch.Marker) error {
	switch {
	case l.life.is(stageClosed):
		return ErrClosed
	case !l.o.ReadOnly:
		return ErrNotReadOnly
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	info, known := l.table.Info(m.Producer.ID)
	if !known || info.TxnFirst < 0 || info.Producer.Epoch > m.Producer.Epoch {
		return nil
	}
	h := batch.Batch(batch.AppendMarker(nil, m)).Header()
	h.BaseOffset = l.front.LogEnd() + int64(len(l.shown)) // after everything that is in the log
	l.shown = append(l.shown, m)
	l.shownEnded.Store(m.Producer.ID, nil)
	done, ended := l.table.Apply(&h, &m, l.steady())
	if segments := l.view.Load().segments; ended && !done.Commit && len(segments) > 0 {
		err := segments[len(segments)-1].IndexAborted(index.AbortedTxn{ProducerID: done.ProducerID, First: done.First, Last: done.Last, LastStable: done.LastStable})
		if err != nil {
			return err
		}
	}
	l.front.SetUndecided(firstUndecided(l.table))
	return nil
}

// shownEnds returns the markers passed to showEnded for transactions that were ongoing here, in
// that order. Their offsets are after the log end.
func (l *Log) shownEnds() []batch.Marker {
	if !l.o.ReadOnly {
		return nil
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return slices.Clip(l.shown)
}
