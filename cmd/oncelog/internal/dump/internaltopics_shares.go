package dump

import (
	"cmp"
	"errors"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/staterecord"
)

// The types in this file are the JSON form of the records in __share_group_state.

type shareKeyFields struct {
	Type      int16  `json:"type"`
	Group     string `json:"group"`
	TopicID   string `json:"topic_id"`
	Partition int32  `json:"partition"`
	Record    string `json:"record"` // the name of the type
}

func shareKey(b []byte) (any, error) {
	t, k, err := staterecord.ReadKey(b)
	return shareKeyFields{int16(t), k.Group, k.Topic.String(), k.Index, t.String()}, cmp.Or(errors.Unwrap(err), err)
}

// shareValueFields is a snapshot or an update. Only a snapshot has the pointers.
type shareValueFields struct {
	Version       int16              `json:"version"`
	SnapshotEpoch int32              `json:"snapshot_epoch"`
	StateEpoch    *int32             `json:"state_epoch,omitempty"`
	LeaderEpoch   int32              `json:"leader_epoch"`
	Start         int64              `json:"start_offset"`
	Completed     int32              `json:"delivery_complete_count"`
	CreateMs      *int64             `json:"create_ms,omitempty"`
	WriteMs       *int64             `json:"write_ms,omitempty"`
	Ranges        []shareRangeFields `json:"state_batches"`
}

type shareRangeFields struct {
	First int64  `json:"first_offset"`
	Last  int64  `json:"last_offset"`
	State string `json:"state"`
	Count int16  `json:"delivery_count"`
}

func shareValue(t staterecord.Type, b []byte) (any, error) {
	var v staterecord.Value
	if err := staterecord.ReadValue(t, b, &v); err != nil {
		return nil, cmp.Or(errors.Unwrap(err), err)
	}
	f := shareValueFields{SnapshotEpoch: v.SnapshotEpoch, LeaderEpoch: v.LeaderEpoch, Start: v.Start, Completed: v.Completed, Ranges: []shareRangeFields{}}
	if t == staterecord.TypeSnapshot {
		f.StateEpoch, f.CreateMs, f.WriteMs = &v.StateEpoch, &v.CreateMs, &v.WriteMs
	}
	for _, r := range v.Ranges {
		f.Ranges = append(f.Ranges, shareRangeFields{r.First, r.Last, r.State.String(), r.Count})
	}
	return f, nil
}

// acceptedBy returns the offsets that a record accepts if its transaction commits.
func acceptedBy(r *batch.Record) any {
	notes, err := staterecord.ReadNotes(r.Headers)
	if err != nil {
		return undecoded{Error: err.Error()}
	}
	return orEmpty(notes.Accept)
}
