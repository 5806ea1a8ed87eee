package broker

import (
	"encoding/binary"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/sharesession"
	"github.com/oncelog/oncelog/internal/share"
)

// shareFetchResponse is a response to ShareFetch whose records are in the memory of the store, or in its mapped
// segments.
type shareFetchResponse struct {
	kmsg.ShareFetchResponse
	owner share.Owner
	parts []*sharePart // with records, in the order of the response
	sent  bool
}

// shareAnswer is what a response says about one partition.
type shareAnswer struct {
	sharesession.PartitionKey
	part   *sharePart // nil: the partition was only acknowledged
	ackErr error
}

// answers returns the partitions that the response lists, sorted: those with acknowledgements, and those with
// something new. The first response of a session lists all.
func (f *shareFetching) answers() []shareAnswer {
	list := make([]shareAnswer, len(f.acknowledged), len(f.acknowledged)+min(len(f.parts), 4))
	for i, o := range f.acknowledged {
		list[i] = shareAnswer{PartitionKey: o.PartitionKey, ackErr: o.err}
	}
	for i := range f.parts {
		p := &f.parts[i]
		announce := p.Announce.Swap(p.err != nil)
		k, acknowledged := slices.BinarySearchFunc(f.acknowledged, p.PartitionKey, ackOutcome.Compare)
		switch {
		case acknowledged:
			list[k].part = p
		case announce || p.err != nil || len(p.records) > 0 || f.req.ShareSessionEpoch == sharesession.EpochOpen:
			list = append(list, shareAnswer{PartitionKey: p.PartitionKey, part: p})
		}
	}
	slices.SortFunc(list, func(a, b shareAnswer) int { return a.Compare(b.PartitionKey) })
	return list
}

// complete returns the response. It owns the acquired records from then on.
func (f *shareFetching) complete() *shareFetchResponse {
	c := f.call
	resp := &shareFetchResponse{owner: f.session.Owner}
	resp.AcquisitionLockTimeoutMillis = int32(c.queues.shares.Config(*f.req.GroupID).LockDuration.Milliseconds())
	for _, o := range f.answers() {
		a := kmsg.ShareFetchResponseTopicPartition{Partition: o.Index, Records: []byte{}} // null is not allowed
		a.AcknowledgeErrorCode, a.AcknowledgeErrorMessage = c.shareCode(o.ackErr), message(o.ackErr)
		if p := o.part; p != nil && p.err != nil {
			a.ErrorCode, a.ErrorMessage = fetchCode(c.shareCode(p.err), fetchStorageError), message(p.err)
		} else if p != nil && len(p.records) > 0 {
			_ = c.memory.Take(acquiredBytes * len(p.got.Acquired)) // if it fails, the connection has ended
			a.Records, resp.parts = p.records, append(resp.parts, p)
			a.AcquiredRecords = make([]kmsg.ShareFetchResponseTopicPartitionAcquiredRecord, len(p.got.Acquired))
			for i, r := range p.got.Acquired {
				a.AcquiredRecords[i].FirstOffset, a.AcquiredRecords[i].LastOffset = r.First, r.Last
				a.AcquiredRecords[i].DeliveryCount = r.Count
			}
		}
		if n := len(resp.Topics); n == 0 || resp.Topics[n-1].TopicID != o.Topic {
			resp.Topics = append(resp.Topics, kmsg.ShareFetchResponseTopic{TopicID: o.Topic})
		}
		t := &resp.Topics[len(resp.Topics)-1]
		t.Partitions = append(t.Partitions, a)
	}
	return resp
}

// release frees the memory of the records. If the response was not sent, they become available again.
func (r *shareFetchResponse) release() {
	for _, p := range r.parts {
		if r.sent {
			p.close()
		} else {
			p.giveBack(r.owner)
		}
	}
	r.parts = nil
}

// intact returns oncelog.ErrFault if mapped records may have changed since they were read.
func (r *shareFetchResponse) intact() error {
	for _, p := range r.parts {
		if err := p.got.Data.View(func() error { return nil }); err != nil {
			return err
		}
	}
	return nil
}

// writeShareFetch writes a response to ShareFetch. The end of the request releases it.
func (c *conn) writeShareFetch(q *request, r *shareFetchResponse) error {
	if err := c.flush(); err != nil {
		return err
	}
	var large []largeRecords
	size := partitionBytes
	for _, p := range r.parts {
		if size += partitionBytes + acquiredBytes/4*len(p.got.Acquired); len(p.records) > copiedMax {
			large = append(large, largeRecords{p.got.Data, p.got.From})
		} else {
			size += len(p.records)
		}
	}
	out, pool := q.api.buffers.get(size)
	defer pool.Put(out)
	var frame net.Buffers
	frame, out.B = r.encode(out.B, q.header)
	q.call.metering.fetched(frame)
	err := c.writeFetch(frame, large, r)
	r.sent = err == nil
	return err
}

// encode is fetchResponse.encode for ShareFetch, all versions of which are flexible.
func (r *shareFetchResponse) encode(buf []byte, h header) (frame net.Buffers, kept []byte) {
	p := &pieces{buf: append(buf[:0], 0, 0, 0, 0)}
	p.int32(h.correlation)
	p.noTags(true)
	p.int32(r.ThrottleMillis)
	p.int16(r.ErrorCode)
	p.text(r.ErrorMessage)
	p.int32(r.AcquisitionLockTimeoutMillis)
	p.length(len(r.Topics), true)
	for i := range r.Topics {
		t := &r.Topics[i]
		p.buf = append(p.buf, t.TopicID[:]...)
		p.length(len(t.Partitions), true)
		for k := range t.Partitions {
			p.sharePartition(&t.Partitions[k])
		}
		p.noTags(true)
	}
	p.length(len(r.NodeEndpoints), true)
	for i := range r.NodeEndpoints {
		n := &r.NodeEndpoints[i]
		p.int32(n.NodeID)
		p.text(&n.Host)
		p.int32(n.Port)
		p.text(n.Rack)
		p.noTags(true)
	}
	p.noTags(true)
	p.cut()
	binary.BigEndian.PutUint32(p.list[0], uint32(p.size-4))
	return p.list, p.buf
}

// sharePartition adds the answer for one partition.
func (p *pieces) sharePartition(a *kmsg.ShareFetchResponseTopicPartition) {
	p.int32(a.Partition)
	p.int16(a.ErrorCode)
	p.text(a.ErrorMessage)
	p.int16(a.AcknowledgeErrorCode)
	p.text(a.AcknowledgeErrorMessage)
	p.int32(a.CurrentLeader.LeaderID)
	p.int32(a.CurrentLeader.LeaderEpoch)
	p.noTags(true)
	p.records(a.Records, true)
	p.length(len(a.AcquiredRecords), true)
	for i := range a.AcquiredRecords {
		r := &a.AcquiredRecords[i]
		p.int64(r.FirstOffset)
		p.int64(r.LastOffset)
		p.int16(r.DeliveryCount)
		p.noTags(true)
	}
	p.noTags(true)
}

// text adds a nullable string of a flexible version.
func (p *pieces) text(s *string) {
	if s == nil {
		p.length(-1, true)
		return
	}
	p.length(len(*s), true)
	p.buf = append(p.buf, *s...)
}

// eachShareCode calls visit with the codes of all partitions of a response to ShareFetch or ShareAcknowledge, and
// with the leader that the partition names. It reports whether the response is one of these.
func eachShareCode(resp kmsg.Response, visit func(code *int16, text **string, leader, epoch *int32)) bool {
	switch r := resp.(type) {
	case *shareFetchResponse:
		eachShareCode(&r.ShareFetchResponse, visit)
	case *kmsg.ShareFetchResponse:
		for i := range r.Topics {
			for k := range r.Topics[i].Partitions {
				p := &r.Topics[i].Partitions[k]
				visit(&p.ErrorCode, &p.ErrorMessage, &p.CurrentLeader.LeaderID, &p.CurrentLeader.LeaderEpoch)
				visit(&p.AcknowledgeErrorCode, &p.AcknowledgeErrorMessage, &p.CurrentLeader.LeaderID, &p.CurrentLeader.LeaderEpoch)
			}
		}
	case *kmsg.ShareAcknowledgeResponse:
		for i := range r.Topics {
			for k := range r.Topics[i].Partitions {
				p := &r.Topics[i].Partitions[k]
				visit(&p.ErrorCode, &p.ErrorMessage, &p.CurrentLeader.LeaderID, &p.CurrentLeader.LeaderEpoch)
			}
		}
	default:
		return false
	}
	return true
}

// nameShareLeader adds a leader to the answers of ShareFetch and ShareAcknowledge that send the client elsewhere.
// The id -1 stands for none.
func nameShareLeader(resp kmsg.Response, at kmsg.ShareFetchResponseNodeEndpoint, epoch int32) {
	moved := false
	eachShareCode(resp, func(code *int16, _ **string, leader, leaderEpoch *int32) {
		if *code == errorcode.NotLeaderOrFollower {
			moved, *leader, *leaderEpoch = true, at.NodeID, epoch
		}
	})
	if !moved || at.NodeID < 0 {
		return
	}
	switch r := resp.(type) {
	case *shareFetchResponse:
		r.NodeEndpoints = append(r.NodeEndpoints, at)
	case *kmsg.ShareFetchResponse:
		r.NodeEndpoints = append(r.NodeEndpoints, at)
	case *kmsg.ShareAcknowledgeResponse:
		r.NodeEndpoints = append(r.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint(at))
	}
}
