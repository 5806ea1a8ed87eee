package offsets

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// Trim trims partitions that have too many records or bytes: it appends the current ones of their older
// part again, and moves the log start. A partition with records that name no group is left to
// compaction. Trim continues after an error of a partition.
func (s *Store) Trim(ctx context.Context) (err error) {
	for p := range s.present() {
		err = errors.Join(err, s.trim(ctx, p))
	}
	return err
}

func (s *Store) trim(ctx context.Context, p *partition) error {
	l, until, due, err := s.trimPoint(ctx, p)
	if err != nil || !due {
		return err
	}
	if err := statetopic.Begin(l, until); err != nil {
		return err
	}
	if err := s.recommitBelow(ctx, p, until); err != nil {
		return err
	}
	f := l.Frontiers() // before the table is read: a transaction may end at any time
	now, err := s.follow(ctx, p)
	if err != nil {
		return err
	}
	if until = min(until, f.LastStable, p.table.oldest()); now != l || until <= f.LogStart {
		p.mu.Unlock()
		return nil
	}
	p.start = max(p.start, until) // the table is also that of the trimmed log
	p.mu.Unlock()
	return statetopic.Trim(ctx, l, until)
}

// trimPoint is statetopic.TrimPoint for a partition.
func (s *Store) trimPoint(ctx context.Context, p *partition) (l *log.Log, until int64, due bool, err error) {
	if l, err = s.follow(ctx, p); err != nil {
		return nil, 0, false, err
	}
	defer p.mu.Unlock()
	until, due = statetopic.TrimPoint(l, p.next, p.table.live(), s.o.StateRecords)
	return l, until, due && !p.table.others, nil
}

// recommitBelow appends the current records again that are below a log offset.
func (s *Store) recommitBelow(ctx context.Context, p *partition, until int64) error {
	old := func(e *entry) bool { return e.isCommitted() && e.committed.record < until }
	names, err := s.names(ctx, p, func(g *groupState) bool { return g.any(old) || g.records.anyBelow(until) })
	if err != nil {
		return err
	}
	_, err = s.rewrite(ctx, p, names, func(g *groupState, r *rewrite) {
		r.deleteEntries(g, func(e *entry) bool {
			// A pending offset has an older record than the new one, and would lose against it.
			if old(e) && e.pending == nil && !r.isUnread(e) {
				r.recommit(e, e.committed.offset, e.committed.commitMs)
			}
			return false
		})
		if _, changing := r.changing[g.name]; !changing {
			r.rewriteRecords(g, until)
		}
	})
	return err
}
