package offsets

import (
	"context"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// rewriteMax is the largest number of records in a batch of a rewrite.
const rewriteMax = 4096

// rewrite builds one batch that changes many entries of a partition: it deletes them, or
// commits their offsets again.
type rewrite struct {
	w       *statetopic.Writer
	at      int64 // ms
	version int16 // of values
	bytes   int   // at which the batch is full
	count   int   // of records
	deleted int   // offsets
	more    bool  // the current group does not fit and continues in the next batch

	// What records concern that are appended and not in the table:
	unread   map[entryName]struct{}
	active   map[string]struct{} // the groups of unread
	changing map[string]struct{} // groups whose members may be changing
}

// entryName names a partition of a group.
type entryName struct {
	group     string
	partition topic.Partition
}

// isUnread reports whether a record about an entry is appended and not in the table.
func (r *rewrite) isUnread(e *entry) bool {
	_, is := r.unread[entryName{e.topic.group.name, topic.Partition{Topic: e.topic.name, Index: e.partition}}]
	return is
}

// full reports whether the batch is full. It never is without a record.
func (r *rewrite) full() bool {
	return r.count > 0 && (r.count >= rewriteMax || r.w.Len() >= r.bytes)
}

// recommit commits an offset for an entry again with its other fields, at a time in ms. The
// record itself has the current time, as the log may refuse old ones.
func (r *rewrite) recommit(e *entry, offset, at int64) {
	r.recommitAs(e, offset, at, e.committed.metadata)
}

// recommitAs is recommit with other metadata.
func (r *rewrite) recommitAs(e *entry, offset, at int64, metadata string) {
	if r.more = r.more || r.full(); r.more {
		return
	}
	v := &e.committed
	r.w.Key = grouprecord.AppendOffsetKey(r.w.Key[:0], e.topic.group.name, e.topic.name, e.partition)
	r.w.Value = appendValue(r.w.Value[:0], &Commit{Offset: offset, LeaderEpoch: v.leaderEpoch, Metadata: metadata, ExpireMs: max(v.expireMs, 0)}, at, r.version)
	// The text may have half the size of a full batch.
	if r.more = r.count > 0 && r.w.Len()+len(r.w.Key)+len(r.w.Value) > r.bytes; r.more {
		return
	}
	r.w.Add(r.at, r.w.Key, r.w.Value)
	r.count++
}

// renewState writes the record of a classic group again, with a time in ms for its last change.
func (r *rewrite) renewState(g *groupState, at int64) {
	c, err := grouprecord.ReadClassic(g.records.current[recordID{typ: grouprecord.TypeClassic}].value)
	if err != nil { // The new record would lack what could not be read.
		return
	}
	r.more = r.more || r.full()
	if r.more {
		return
	}
	c.StateMs = at
	r.w.Key = grouprecord.AppendKey(r.w.Key[:0], grouprecord.TypeClassic, g.name)
	r.w.Value = grouprecord.AppendClassic(r.w.Value[:0], &c)
	r.w.Add(r.at, r.w.Key, r.w.Value)
	r.count++
}

// deleteEntries deletes the entries of a group that chosen is true of, until the batch is
// full.
func (r *rewrite) deleteEntries(g *groupState, chosen func(*entry) bool) {
	for _, t := range g.topics {
		for _, e := range t.entries {
			if chosen(e) && !r.more {
				if r.more = r.full(); !r.more {
					r.deleteEntry(e)
				}
			}
			if r.more {
				return
			}
		}
	}
}

func (r *rewrite) deleteEntry(e *entry) {
	r.w.Key = grouprecord.AppendOffsetKey(r.w.Key[:0], e.topic.group.name, e.topic.name, e.partition)
	r.deleteKey()
	r.deleted++
}

// deleteGroup deletes the records of a group itself, in the same order as Kafka.
func (r *rewrite) deleteGroup(g *groupState) {
	r.deleteRecords(g, slices.SortedFunc(maps.Keys(g.records.current), compareDeleted))
}

// deleteRecords deletes some records of a group itself, until the batch is full.
func (r *rewrite) deleteRecords(g *groupState, ids []recordID) {
	for _, id := range ids {
		if r.more || r.full() {
			r.more = true
			return
		}
		r.w.Key = append(grouprecord.AppendKey(r.w.Key[:0], id.typ, g.name), id.rest...)
		r.deleteKey()
	}
}

// rewriteRecords appends the records of a group itself again that are below a log offset.
func (r *rewrite) rewriteRecords(g *groupState, until int64) {
	for id, old := range g.records.current {
		if old.record >= until {
			continue
		}
		r.w.Key = append(grouprecord.AppendKey(r.w.Key[:0], id.typ, g.name), id.rest...)
		if r.more = r.more || r.count > 0 && r.w.Len()+len(r.w.Key)+len(old.value) > r.bytes; r.more {
			return
		}
		r.w.Add(r.at, r.w.Key, old.value)
		r.count++
	}
}

// deleteKey adds the tombstone of the writer's key.
func (r *rewrite) deleteKey() {
	r.w.Add(r.at, r.w.Key, nil)
	r.count++
}

// rewrite calls choose for each of the groups, which adds changes to the batch. It appends as
// many batches as necessary, and waits for each one before the next. While choose sets
// r.more, it is called again for the same group, which then lacks what was deleted before. It
// is not called for unknown groups. rewrite returns how many offsets were deleted.
func (s *Store) rewrite(ctx context.Context, p *partition, names []string, choose func(*groupState, *rewrite)) (deleted int, err error) {
	w := statetopic.NewWriter()
	defer w.Release()
	for len(names) > 0 {
		r := rewrite{w: w, at: s.o.Now().UnixMilli()}
		if err := p.lockTurn(ctx); err != nil {
			return deleted, err
		}
		l, left, done, err := s.rewriteBatch(ctx, p, &r, names, choose)
		p.unlockTurn()
		if err != nil {
			return deleted, err
		}
		if done.End != unknown {
			if err := l.Await(ctx, done.End, log.DurabilityDefault); err != nil {
				return deleted, err
			}
		}
		names, deleted = left, deleted+r.deleted
	}
	return deleted, nil
}

// rewriteBatch appends one batch, and returns the groups that are left. The caller holds the
// turn.
func (s *Store) rewriteBatch(ctx context.Context, p *partition, r *rewrite, names []string, choose func(*groupState, *rewrite)) (*log.Log, []string, Published, error) {
	l, err := s.follow(ctx, p)
	if err != nil {
		return nil, names, Published{}, err
	}
	r.version = max(p.table.version, grouprecord.OffsetVersionEpoch)
	names, err = p.fill(ctx, l, r, names, choose)
	p.mu.Unlock()
	if err != nil || r.count == 0 {
		return l, names, Published{End: unknown}, err
	}
	b, err := r.w.Finish()
	if err != nil {
		return nil, names, Published{}, err
	}
	done, err := p.append(ctx, l, b, log.AppendOptions{})
	return l, names, done, err
}

// fill fills one batch, and returns the groups that are left. Called with mu held.
func (p *partition) fill(ctx context.Context, l *log.Log, r *rewrite, names []string, choose func(*groupState, *rewrite)) ([]string, error) {
	r.w.Reset(batch.Plain)
	r.bytes = statetopic.BatchBytes(l)
	r.unread, r.active, r.changing = map[entryName]struct{}{}, map[string]struct{}{}, map[string]struct{}{}
	err := p.unread(ctx, l, false, func(k *grouprecord.Key) {
		if !k.Type.IsOffset() {
			r.changing[string(k.Group)] = struct{}{}
			return
		}
		name := entryName{string(k.Group), topic.Partition{Topic: string(k.Topic), Index: k.Partition}}
		r.unread[name] = struct{}{}
		r.active[name.group] = struct{}{}
	})
	for err == nil && len(names) > 0 && !r.full() {
		if g := p.table.groups[names[0]]; g != nil {
			if choose(g, r); r.more {
				break
			}
		}
		names = names[1:]
	}
	return names, err
}
