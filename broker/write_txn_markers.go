package broker

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/txn"
)

// writeTxnMarkers answers WriteTxnMarkers, with which operators end a hanging transaction.
func writeTxnMarkers(c *call, req *kmsg.WriteTxnMarkersRequest) *kmsg.WriteTxnMarkersResponse {
	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	var denied error
	if !c.access.canCluster(kmsg.ACLOperationClusterAction) {
		denied = c.access.mayCluster(kmsg.ACLOperationAlter)
	}
	requests := make([]txn.MarkerRequest, len(req.Markers))
	for i, m := range req.Markers {
		r := &requests[i]
		r.Marker = batch.Marker{Producer: batch.Producer{ID: m.ProducerID, Epoch: m.ProducerEpoch}, Commit: m.Committed,
			CoordinatorEpoch: m.CoordinatorEpoch, Timestamp: time.Now().UnixMilli()}
		r.TV2 = req.Version >= 2 && m.TransactionVersion >= 2
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				r.Partitions = append(r.Partitions, oncelog.TopicPartition{Topic: t.Topic, Index: p})
			}
		}
	}
	var outcome [][]error // by marker and partition
	if denied == nil {
		outcome = c.store.Transactions().WriteMarkers(c.ctx, requests)
	} else {
		for _, r := range requests {
			outcome = append(outcome, slices.Repeat([]error{denied}, len(r.Partitions)))
		}
	}
	for i, errs := range outcome {
		if len(errs) == 0 && denied == nil {
			continue
		}
		c.audit.logMarkers(&requests[i], errs)
		m := &req.Markers[i]
		a := kmsg.NewWriteTxnMarkersResponseMarker()
		a.ProducerID = m.ProducerID
		for _, t := range m.Topics {
			answers := kmsg.NewWriteTxnMarkersResponseMarkerTopic()
			answers.Topic = t.Topic
			for _, p := range t.Partitions {
				x := kmsg.NewWriteTxnMarkersResponseMarkerTopicPartition()
				x.Partition, x.ErrorCode = p, refusal.CodeOf(errs[0])
				errs = errs[1:]
				answers.Partitions = append(answers.Partitions, x)
			}
			a.Topics = append(a.Topics, answers)
		}
		resp.Markers = append(resp.Markers, a)
	}
	return resp
}

// logMarkers logs the partitions that have taken a marker. errs has the outcome of each partition.
func (a *auditor) logMarkers(r *txn.MarkerRequest, errs []error) {
	var written []oncelog.TopicPartition
	for i, err := range errs {
		if err == nil {
			written = append(written, r.Partitions[i])
		}
	}
	if len(written) > 0 {
		a.logChange(nil, markersWritten, "producer_id", r.Marker.Producer.ID, "commit", r.Marker.Commit,
			"partitions", listOf(written, oncelog.TopicPartition.String))
	}
}
