package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/measure/loadgen"
)

// queueWait is how long a broker waits for records for a worker.
const queueWait = 50 * time.Millisecond

// leanWorker is a member of a share group that reads one partition, and does not decode its records.
type leanWorker struct {
	*loadgen.Conn
	group, member string
	topic         [16]byte
	partition     int32
	epoch         int32 // of its session
	held          []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord
}

// join returns a worker that holds its first records. The caller closes it.
func (b *backlog) join(ctx context.Context, group string, number int) (*leanWorker, error) {
	w := &leanWorker{group: group, member: fmt.Sprint("worker-", number), topic: b.id, partition: int32(number % b.partitions)}
	heartbeat := &kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: w.member, SubscribedTopicNames: []string{b.topic}}
	joined, err := heartbeat.RequestWith(ctx, b.admin)
	if err == nil {
		err = kerr.ErrorForCode(joined.ErrorCode)
	}
	if err == nil {
		w.Conn, err = loadgen.Dial(ctx, b.broker.nodes[0].address, startMax)
	}
	if err != nil {
		return nil, err
	}
	for len(w.held) == 0 { // The deadline of the connection ends the loop.
		if err := w.fetch(); err != nil {
			w.Close()
			return nil, err
		}
	}
	return w, nil
}

// count returns the number of records that the worker holds.
func (w *leanWorker) count() (n int) {
	for _, r := range w.held {
		n += int(r.LastOffset-r.FirstOffset) + 1
	}
	return n
}

var accepted = []int8{int8(kgo.AckAccept)}

// fetch accepts the records that the worker holds, and acquires the next batch.
func (w *leanWorker) fetch() error {
	p := kmsg.ShareFetchRequestTopicPartition{Partition: w.partition}
	for _, r := range w.held {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
			FirstOffset: r.FirstOffset, LastOffset: r.LastOffset, AcknowledgeTypes: accepted})
	}
	response := kmsg.ShareFetchResponse{Version: 1}
	err := w.ask(&response, &kmsg.ShareFetchRequest{Version: 1, GroupID: &w.group, MemberID: &w.member, ShareSessionEpoch: w.epoch,
		MaxWaitMillis: int32(queueWait.Milliseconds()), MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: queueBatch, BatchSize: queueBatch,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: w.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{p}}}})
	err, w.held = cmp.Or(err, kerr.ErrorForCode(response.ErrorCode)), nil
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			err, w.held = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode), kerr.ErrorForCode(p.AcknowledgeErrorCode)), p.AcquiredRecords
		}
	}
	return err
}

// accept accepts one record.
func (w *leanWorker) accept(offset int64) error {
	p := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: w.partition,
		AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{FirstOffset: offset, LastOffset: offset, AcknowledgeTypes: accepted}}}
	response := kmsg.ShareAcknowledgeResponse{Version: 1}
	err := w.ask(&response, &kmsg.ShareAcknowledgeRequest{Version: 1, GroupID: &w.group, MemberID: &w.member, ShareSessionEpoch: w.epoch,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: w.topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}}}})
	if err = cmp.Or(err, kerr.ErrorForCode(response.ErrorCode)); err != nil {
		return err
	}
	if len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
		return errors.New("the response to ShareAcknowledge lacks the partition")
	}
	return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
}

// ask sends the next request of the session, and decodes its response.
func (w *leanWorker) ask(response kmsg.Response, request kmsg.Request) error {
	w.epoch++
	if err := w.Send(loadgen.Encode(request)); err != nil {
		return err
	}
	body, err := w.Receive()
	if err != nil {
		return err
	}
	return response.ReadFrom(body[min(len(body), 1):]) // The header ends with an empty list of tagged fields.
}
