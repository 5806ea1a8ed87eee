package replay

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// holdingEpoch is the coordinator epoch of markers that the recordings write to keep a
// coordinator from completing a transaction: Kafka's partitions then refuse the markers
// of the real coordinator.
const holdingEpoch = 1000

// holder has the same effect on the store's coordinator. That one accepts any coordinator
// epoch and recognises existing markers, so the holder freezes the partitions: they refuse
// appends until the end of the recording.
type holder struct {
	t      *testing.T
	server *Local
	held   []*log.Log
}

func newHolder(t *testing.T, server *Local) *holder {
	// Create the offsets topic now. Creating it later would release the frozen partitions.
	if err := server.store.Groups().Commit(t.Context(), "of-the-holder", nil, oncelog.CommitOptions{}); err != nil {
		t.Fatal(err)
	}
	return &holder{t: t, server: server}
}

func (h *holder) intercept(r kmsg.Request) kmsg.Response {
	req, ok := r.(*kmsg.WriteTxnMarkersRequest)
	if !ok || req.Markers[0].CoordinatorEpoch != holdingEpoch {
		return nil
	}
	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	for _, m := range req.Markers {
		a := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		for _, t := range m.Topics {
			answers := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
			for _, i := range t.Partitions {
				h.freeze(oncelog.TopicPartition{Topic: t.Topic, Index: i})
				answers.Partitions = append(answers.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: i})
			}
			a.Topics = append(a.Topics, answers)
		}
		resp.Markers = append(resp.Markers, a)
	}
	return resp
}

func (h *holder) freeze(tp oncelog.TopicPartition) {
	l, err := owner.Inside(h.server.store).Log(tp)
	if err != nil {
		h.t.Fatal(err)
	}
	owner.Inside(l).Freeze(context.Background())
	h.held = append(h.held, l)
}

func (h *holder) release() {
	for _, l := range h.held {
		owner.Inside(l).Thaw()
	}
}
