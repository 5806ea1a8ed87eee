package dump

import (
	"encoding/binary"

	"github.com/oncelog/oncelog/batch"
)

// controlFields are the decoded fields of a control record.
type controlFields struct {
	Type             string `json:"type"`
	CoordinatorEpoch *int32 `json:"coordinator_epoch,omitempty"`
	Error            string `json:"error,omitempty"`
}

// markerBytes is the minimal size of a marker's value: version and coordinator epoch.
const markerBytes = 6

// controlOf decodes a control record.
func controlOf(r *batch.Record) any {
	_, kind, err := batch.ReadControl(r.Key)
	if err != nil {
		return controlFields{Type: "UNKNOWN", Error: err.Error()}
	}
	f := controlFields{Type: kind.String()}
	if kind != batch.ControlAbort && kind != batch.ControlCommit {
		return f
	}
	if len(r.Value) < markerBytes {
		f.Error = "the marker has no coordinator epoch"
		return f
	}
	epoch := int32(binary.BigEndian.Uint32(r.Value[2:]))
	f.CoordinatorEpoch = &epoch
	return f
}
