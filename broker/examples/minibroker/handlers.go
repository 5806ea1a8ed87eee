package main

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/txn"
)

// handle returns the response to a request, or nil if the client expects none.
func (s session) handle(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	self := s.conn.LocalAddr().(*net.TCPAddr) // This broker is node 0, and leads everything.
	switch req := req.(type) {
	case *kmsg.ApiVersionsRequest: // The feature lets clients use version 2 of the transaction protocol.
		tv2 := []kmsg.ApiVersionsResponseFinalizedFeature{{Name: "transaction.version", MinVersionLevel: 2, MaxVersionLevel: 2}}
		return &kmsg.ApiVersionsResponse{ApiKeys: apis, FinalizedFeaturesEpoch: 1, FinalizedFeatures: tv2}, nil
	case *kmsg.MetadataRequest:
		brokers := []kmsg.MetadataResponseBroker{{Host: self.IP.String(), Port: int32(self.Port)}}
		return &kmsg.MetadataResponse{Brokers: brokers, Topics: s.topics(req.Topics)}, nil
	case *kmsg.FindCoordinatorRequest:
		return &kmsg.FindCoordinatorResponse{Host: self.IP.String(), Port: int32(self.Port)}, nil
	case *kmsg.ProduceRequest:
		return s.produce(ctx, req)
	case *kmsg.FetchRequest:
		return s.fetch(ctx, req)
	case *kmsg.ListOffsetsRequest:
		return s.listOffsets(req), nil
	case *kmsg.InitProducerIDRequest:
		return s.initProducerID(ctx, req), nil
	case *kmsg.AddPartitionsToTxnRequest:
		return s.addPartitions(ctx, req), nil
	case *kmsg.EndTxnRequest:
		return s.endTxn(ctx, req), nil
	}
	return nil, errors.ErrUnsupported
}

// topics describes the requested topics. A nil list requests all of them.
func (s session) topics(requested []kmsg.MetadataRequestTopic) (topics []kmsg.MetadataResponseTopic) {
	if requested == nil {
		for _, info := range s.store.Topics() {
			requested = append(requested, kmsg.MetadataRequestTopic{Topic: &info.Name})
		}
	}
	for _, t := range requested {
		info, err := s.store.Topic(*cmp.Or(t.Topic, new("")))
		topic := kmsg.MetadataResponseTopic{Topic: t.Topic, ErrorCode: errorcode.Of(err), IsInternal: partition(info.Name, 0).Internal()}
		for _, index := range info.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.MetadataResponseTopicPartition{Partition: index, Replicas: []int32{0}, ISR: []int32{0}})
		}
		topics = append(topics, topic)
	}
	return topics
}

// produce appends all batches without waiting, and then waits for one flush that covers them all.
func (s session) produce(ctx context.Context, req *kmsg.ProduceRequest) (kmsg.Response, error) {
	o := oncelog.AppendOptions{NoWait: true, Verify: req.Version < 12}
	if req.TransactionID != nil {
		o.TransactionalID = *req.TransactionID
	}
	resp := kmsg.NewPtrProduceResponse()
	var positions []oncelog.Position
	var answers []*kmsg.ProduceResponseTopicPartition // one for each position
	var failed error
	for _, t := range req.Topics {
		partitions := make([]kmsg.ProduceResponseTopicPartition, len(t.Partitions))
		resp.Topics = append(resp.Topics, kmsg.ProduceResponseTopic{Topic: t.Topic, Partitions: partitions})
		for i, p := range t.Partitions {
			tp := partition(t.Topic, p.Partition)
			done, err := s.store.Append(ctx, tp, p.Records, o)
			partitions[i] = produceAnswer(req, p.Partition, done, err)
			if err != nil {
				failed = err
				continue
			}
			positions = append(positions, oncelog.Position{TopicPartition: tp, End: done.LastOffset + 1})
			answers = append(answers, &partitions[i])
		}
	}
	if req.Acks == 0 { // The client expects no response, so only a closed connection can report an error.
		return nil, failed
	}
	for i, err := range s.store.Await(ctx, positions, oncelog.DurabilityDefault) {
		answers[i].ErrorCode = codeFor(req, err)
	}
	return resp, nil
}

func produceAnswer(req *kmsg.ProduceRequest, index int32, done oncelog.Appended, err error) kmsg.ProduceResponseTopicPartition {
	a := kmsg.NewProduceResponseTopicPartition()
	a.Partition = index
	a.ErrorCode = codeFor(req, err)
	a.BaseOffset = -1
	if err == nil {
		a.BaseOffset, a.LogAppendTime, a.LogStartOffset = done.BaseOffset, done.Timestamp, done.LogStart
	}
	return a
}

// fetch waits until there are enough records or the client's time is over, and returns the stored batches.
func (s session) fetch(ctx context.Context, req *kmsg.FetchRequest) (kmsg.Response, error) {
	var requests []oncelog.FetchRequest
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			tp := partition(t.Topic, p.Partition)
			requests = append(requests, oncelog.FetchRequest{TopicPartition: tp, Offset: p.FetchOffset, BytesMax: int(p.PartitionMaxBytes)})
		}
	}
	results, err := s.store.Fetch(ctx, requests, oncelog.FetchOptions{
		Isolation: isolation(req.IsolationLevel),
		BytesMin:  int(req.MinBytes),
		BytesMax:  min(int(req.MaxBytes), 50<<20),
		WaitMax:   time.Duration(req.MaxWaitMillis) * time.Millisecond,
	})
	if err != nil {
		return nil, err
	}
	resp := kmsg.NewPtrFetchResponse()
	for _, t := range req.Topics {
		topic := kmsg.FetchResponseTopic{Topic: t.Topic}
		for _, r := range results[:len(t.Partitions)] {
			topic.Partitions = append(topic.Partitions, fetchAnswer(req, r))
			r.Close()
		}
		resp.Topics = append(resp.Topics, topic)
		results = results[len(t.Partitions):]
	}
	return resp, nil
}

// fetchAnswer has all that the client needs to skip the markers and the aborted transactions.
func fetchAnswer(req *kmsg.FetchRequest, r oncelog.FetchResult) kmsg.FetchResponseTopicPartition {
	a := kmsg.NewFetchResponseTopicPartition()
	a.Partition = r.Index
	a.ErrorCode = codeFor(req, r.Err)
	a.RecordBatches = append([]byte{}, r.Bytes()...) // The result's own bytes are valid only until Close.
	if r.Err != nil {
		return a
	}
	a.HighWatermark, a.LastStableOffset, a.LogStartOffset = r.HighWatermark, r.LastStable, r.LogStart
	for _, t := range r.Aborted {
		aborted := kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: t.ProducerID, FirstOffset: t.First}
		a.AbortedTransactions = append(a.AbortedTransactions, aborted)
	}
	return a
}

// endTxn commits or aborts a transaction, and returns the identity with which its producer continues.
func (s session) endTxn(ctx context.Context, req *kmsg.EndTxnRequest) kmsg.Response {
	producer := batch.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
	o := txn.EndOptions{Commit: req.Commit, TV2: req.Version >= 5}
	next, err := s.store.Transactions().End(ctx, req.TransactionalID, producer, o)
	return &kmsg.EndTxnResponse{ErrorCode: codeFor(req, err), ProducerID: next.ID, ProducerEpoch: next.Epoch}
}

func (s session) listOffsets(req *kmsg.ListOffsetsRequest) kmsg.Response {
	resp := kmsg.NewPtrListOffsetsResponse()
	for _, t := range req.Topics {
		topic := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			offset, timestamp, err := s.offset(partition(t.Topic, p.Partition), p.Timestamp, isolation(req.IsolationLevel))
			topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: errorcode.Of(err), Offset: offset, Timestamp: timestamp})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

// offset looks up a time in milliseconds, the start of the partition (-2), or its end (-1).
func (s session) offset(tp oncelog.TopicPartition, at int64, level oncelog.Isolation) (offset, timestamp int64, err error) {
	p, err := s.store.Find(tp)
	if err != nil {
		return -1, -1, err
	} else if at >= 0 {
		found, err := p.OffsetForTime(at, level)
		return found.Offset, found.Timestamp, err
	}
	offsets, err := p.Offsets()
	if at == -2 {
		return offsets.LogStart, -1, err
	} else if level == oncelog.ReadCommitted {
		return offsets.LastStable, -1, err
	}
	return offsets.HighWatermark, -1, err
}

// initProducerID gives a producer its identity, and fences earlier producers with its transactional id.
func (s session) initProducerID(ctx context.Context, req *kmsg.InitProducerIDRequest) kmsg.Response {
	p, err := batch.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, error(nil)
	if req.TransactionalID == nil {
		p, err = s.store.Transactions().NewProducerID(ctx)
	} else {
		o := txn.InitOptions{Timeout: time.Duration(req.TransactionTimeoutMillis) * time.Millisecond, Expected: new(p), Wait: true}
		p, err = s.store.Transactions().InitProducerID(ctx, *req.TransactionalID, o)
	}
	return &kmsg.InitProducerIDResponse{ErrorCode: codeFor(req, err), ProducerID: p.ID, ProducerEpoch: p.Epoch}
}

// addPartitions serves the clients that use version 1 of the transaction protocol.
func (s session) addPartitions(ctx context.Context, req *kmsg.AddPartitionsToTxnRequest) kmsg.Response {
	var partitions []oncelog.TopicPartition
	for _, t := range req.Topics {
		for _, index := range t.Partitions {
			partitions = append(partitions, partition(t.Topic, index))
		}
	}
	err := oncelog.ErrInternalTopic
	if !slices.ContainsFunc(partitions, oncelog.TopicPartition.Internal) {
		err = s.store.Transactions().AddPartitions(ctx, req.TransactionalID, batch.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, partitions)
	}
	if err == nil { // The client outlives a crash of the broker, and will not add the partitions again.
		err = s.store.Transactions().AwaitAdded(ctx, req.TransactionalID)
	}
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	for _, t := range req.Topics {
		topic := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic}
		for _, index := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: index, ErrorCode: codeFor(req, err)})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

// codeFor returns the code for an error that the client expects in the response to its request.
func codeFor(req kmsg.Request, err error) int16 {
	return errorcode.For(errorcode.Request{Key: req.Key(), Version: req.GetVersion()}, errorcode.Of(err))
}

func partition(topic string, index int32) oncelog.TopicPartition {
	return oncelog.TopicPartition{Topic: topic, Index: index}
}

func isolation(level int8) oncelog.Isolation {
	if level == 1 {
		return oncelog.ReadCommitted
	}
	return oncelog.ReadUncommitted
}
