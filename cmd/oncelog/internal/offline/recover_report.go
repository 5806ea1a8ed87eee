package offline

import (
	"errors"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// States of partitions and directories.
const (
	stateClean     = "clean"     // it was closed cleanly, and is valid
	stateMended    = "mended"    // it was closed cleanly, and a missing file was rebuilt
	stateRecovered = "recovered" // it was not closed cleanly
	stateRefused   = "refused"   // it is damaged
	stateFailed    = "failed"    // of a directory: the recovery was not completed
)

// recoverySums are the sums of the events of a partition, or of all.
type recoverySums struct {
	checkedBytes, cutBytes, zeroBytes int64
	cuts, indexes, snapshots          int
	stateLost                         bool
}

func (s *recoverySums) add(e *oncelog.Event) {
	switch e.Kind {
	case oncelog.EventRecovered:
		s.checkedBytes += e.Bytes
	case oncelog.EventTailCut:
		if e.File == "" {
			s.zeroBytes += e.Bytes
			return
		}
		s.cuts++
		s.cutBytes += e.Bytes
	case oncelog.EventIndexRebuilt:
		s.indexes++
	case oncelog.EventSnapshotBad:
		s.snapshots++
	case oncelog.EventProducerStateLost:
		s.stateLost = true
	}
}

// show prints a row for each partition with its events below, and the sums. err is the error of
// an incomplete recovery; then there are only events.
func (r *recovery) show(err error) {
	r.mu.Lock()
	events := slices.Clone(r.events)
	r.mu.Unlock()
	if err != nil && len(events)+len(r.partitions) == 0 {
		return // nothing was done
	}
	slices.SortStableFunc(events, func(a, b oncelog.Event) int { return a.Partition.Compare(b.Partition) })
	var all recoverySums
	states := map[string]int{}
	for _, p := range r.partitions {
		var sums recoverySums
		var own []oncelog.Event
		for len(events) > 0 && events[0].Partition.Compare(p.TopicPartition) <= 0 {
			e := events[0]
			events = events[1:]
			if e.Partition != p.TopicPartition { // of the directory
				r.eventRow(&e, false)
				continue
			}
			sums.add(&e)
			all.add(&e)
			if e.Kind != oncelog.EventRecovered {
				own = append(own, e)
			}
		}
		state := r.state(&p, own)
		states[state]++
		r.partitionRow(&p, state, &sums)
		for i := range own {
			r.eventRow(&own[i], true)
		}
	}
	for i := range events {
		all.add(&events[i])
		r.eventRow(&events[i], false)
	}
	r.summary(err, &all, states)
}

// state returns the state of a partition with these events.
func (r *recovery) state(p *recovered, own []oncelog.Event) string {
	switch {
	case p.refused != nil:
		return stateRefused
	case !r.clean:
		return stateRecovered
	case len(own) > 0:
		return stateMended
	}
	return stateClean
}

func (r *recovery) partitionRow(p *recovered, state string, s *recoverySums) {
	w := r.Out
	open := p.refused == nil
	w.Begin("partition")
	w.String("partition", p.String())
	w.String("state", state)
	w.OptionalInt("log_start", p.logStart, open)
	w.OptionalInt("log_end", p.logEnd, open)
	w.Size("checked_bytes", s.checkedBytes)
	w.Size("cut_bytes", s.cutBytes)
	w.Int("cut_files", int64(s.cuts))
	w.Size("zero_bytes", s.zeroBytes)
	w.Int("indexes_rebuilt", int64(s.indexes))
	w.Int("snapshots_ignored", int64(s.snapshots))
	w.Bool("producers_lost", s.stateLost)
	w.End()
}

// eventRow prints an event, below the row of its partition if there is one.
func (r *recovery) eventRow(e *oncelog.Event, child bool) {
	w := r.Out
	if child {
		w.BeginChild("event")
	} else {
		w.Begin("directory_event")
	}
	w.String("event", e.Kind.String())
	if !child || w.JSON {
		name := e.Partition.String()
		if e.Partition == (oncelog.TopicPartition{}) {
			name = ""
		}
		optionalString(w, "partition", name)
	}
	offset := e.Kind != oncelog.EventPartitionRefused && e.Partition != oncelog.TopicPartition{}
	w.OptionalInt("offset", e.From, offset)
	w.OptionalInt("bytes", e.Bytes, e.Kind == oncelog.EventTailCut || e.Kind == oncelog.EventRecovered)
	w.OptionalBool("whole_batches", e.ValidAfter, e.Kind == oncelog.EventTailCut)
	optionalString(w, "path", e.File)
	optionalString(w, "reason", r.reason(e))
	w.End()
}

// reason returns the cause of an event, with advice.
func (r *recovery) reason(e *oncelog.Event) string {
	switch {
	case e.Err == nil:
		return ""
	case e.Kind == oncelog.EventTailCut && e.File == "":
		return "allocated and not written"
	}
	text := e.Err.Error()
	if e.Kind != oncelog.EventPartitionRefused {
		return text
	}
	dir := filepath.Join(r.dir, e.Partition.String())
	switch {
	case errors.Is(e.Err, oncelog.ErrPartitionMissing), errors.Is(e.Err, syscall.EIO): // the text has advice already
	case errors.Is(e.Err, batch.ErrLegacyMagic):
		text += "; let a Kafka of version 3 rewrite the topic, or move " + dir + " away to continue without it"
	default:
		text += "; a good copy of " + dir + " is better, if there is one"
	}
	return text
}

func (r *recovery) summary(err error, all *recoverySums, states map[string]int) {
	verdict := stateClean
	switch {
	case err != nil:
		verdict = stateFailed
	case states[stateRefused] > 0:
		verdict = stateRefused
	case !r.clean:
		verdict = stateRecovered
	case states[stateMended] > 0:
		verdict = stateMended
	}
	w := r.Out
	w.Begin("summary")
	w.String("verdict", verdict)
	w.Bool("was_clean", r.clean)
	w.Bool("closed_cleanly", r.closed)
	w.Int("partitions", int64(len(r.partitions)))
	w.Int("refused", int64(states[stateRefused]))
	w.Size("checked_bytes", all.checkedBytes)
	w.Size("cut_bytes", all.cutBytes)
	w.Int("cut_files", int64(all.cuts))
	w.End()
}
