package broker

import (
	"fmt"
	"reflect"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// errAbsent returns the refusal of a node that cannot answer a request.
func (r *role) errAbsent(how route) *refusal.Error {
	switch v := r.cluster.look(); {
	case v.otherLeader() >= 0 && how.place == atLeader:
		return refusal.New(how.elsewhere, fmt.Sprintf("node %d leads, and has not answered", v.Leader))
	case v.otherLeader() >= 0:
		return refusal.New(how.elsewhere, fmt.Sprintf("node %d leads", v.Leader))
	case v.Leader == v.Node && !r.leads && how.place == atCoordinator:
		return refusal.New(errorcode.CoordinatorLoadInProgress, "this node begins to lead")
	}
	return refusal.New(how.elsewhere, "the cluster has no leader now: see 'oncelog cluster status'")
}

// afterAppend returns the error for a batch that was appended, and whose wait has failed. If the
// lead was lost, the next leader may have the batch, whatever the closed store says.
func (r *role) afterAppend(err error) error {
	if r.cluster != nil && !r.isLeading() {
		return refusal.New(errorcode.RequestTimedOut, "the node has lost the lead: the batch may be stored or not")
	}
	return err
}

// vouch returns a response whose errors are true. A leader that was replaced, and does not know it,
// acknowledges nothing. But it may lack a topic, a producer or a member, and clients give up after
// such errors. So each error waits for a majority, or is replaced by the code for another node.
//
// fetch is the request if that is a Fetch, and otherwise nil.
func (r *routing) vouch(fetch *kmsg.FetchRequest, resp kmsg.Response) kmsg.Response {
	fetched, isFetch := resp.(*fetchResponse)
	if isFetch && fetched.elsewhere != nil {
		r.refused = fetched.elsewhere
	}
	failed, deposed := false, false
	eachCode(resp, func(code *int16, _ **string) {
		failed = failed || *code != errorcode.None
		deposed = deposed || *code == errorcode.NotLeaderOrFollower
	})
	if !failed {
		return resp
	}
	nearby := !r.call.leads && r.refused == nil && r.how.place == atPartition
	if r.refused != nil || deposed || !r.call.serves() || !r.call.confirm() {
		reason := r.refused
		if reason == nil {
			reason = r.call.errAbsent(r.how)
		}
		eachCode(resp, func(code *int16, text **string) {
			// A write that has timed out may have been applied.
			unknown := *code == errorcode.RequestTimedOut && (r.how == toPartition || r.how == toController)
			if *code == errorcode.None || unknown || nearby && isTrueNearby(*code) {
				return
			}
			if *code = reason.Code; text != nil {
				*text = &reason.Text
			}
		})
	}
	if isFetch {
		r.preferLeader(fetch, fetched)
	}
	return r.nameLeader(resp)
}

// eachCode calls visit with every error code of a response, and with its message if it has one.
func eachCode(resp kmsg.Response, visit func(code *int16, text **string)) {
	switch r := resp.(type) { // the frequent ones need no reflection
	case *kmsg.ProduceResponse:
		for i := range r.Topics {
			for k := range r.Topics[i].Partitions {
				p := &r.Topics[i].Partitions[k]
				visit(&p.ErrorCode, &p.ErrorMessage)
			}
		}
	case *fetchResponse:
		for i := range r.Topics {
			for k := range r.Topics[i].Partitions {
				visit(&r.Topics[i].Partitions[k].ErrorCode, nil)
			}
		}
	case *kmsg.FetchResponse: // it has only an error of the session, which is this node's
	case *shareFetchResponse, *kmsg.ShareFetchResponse, *kmsg.ShareAcknowledgeResponse: // likewise, without that error
		eachShareCode(resp, func(code *int16, text **string, _, _ *int32) { visit(code, text) })
	default:
		v := reflect.ValueOf(resp).Elem()
		shapeOf(v.Type()).visit(v, visit)
	}
}

// shape says where a struct of a response has error codes. Numbers are those of fields; -1: none.
type shape struct {
	code, text int
	lists      map[int]*shape // of structs
}

var shapes sync.Map // *shape by reflect.Type

func shapeOf(t reflect.Type) *shape {
	if s, known := shapes.Load(t); known {
		return s.(*shape)
	}
	s := &shape{-1, -1, map[int]*shape{}}
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case f.Name == "ErrorCode":
			s.code = i
		case f.Name == "ErrorMessage" && f.Type == reflect.TypeFor[*string]():
			s.text = i
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			if inner := shapeOf(f.Type.Elem()); inner.code >= 0 || len(inner.lists) > 0 {
				s.lists[i] = inner
			}
		}
	}
	shapes.Store(t, s)
	return s
}

func (s *shape) visit(v reflect.Value, visit func(*int16, **string)) {
	if s.code >= 0 {
		var text **string
		if s.text >= 0 {
			text = v.Field(s.text).Addr().Interface().(**string)
		}
		visit(v.Field(s.code).Addr().Interface().(*int16), text)
	}
	for field, inner := range s.lists {
		for list, i := v.Field(field), 0; i < list.Len(); i++ {
			inner.visit(list.Index(i), visit)
		}
	}
}

// hasCode reports whether a response has an error code.
func hasCode(resp kmsg.Response, wanted int16) (found bool) {
	eachCode(resp, func(code *int16, _ **string) { found = found || *code == wanted })
	return found
}

// nameLeader adds the leader, its epoch and its address to the answers about partitions that
// send the client elsewhere (KIP-951). The client then needs no Metadata. kmsg writes these tagged fields
// in older versions too, where Java's client fails on them.
func (r *routing) nameLeader(resp kmsg.Response) kmsg.Response {
	moved := func(code int16) bool {
		return code == errorcode.NotLeaderOrFollower || code == errorcode.FencedLeaderEpoch
	}
	v := r.cluster.look()
	leader, epoch := v.otherLeader(), v.Term
	if present := r.cluster.broker.role(); present.serves() {
		leader, epoch = r.call.topology.node(), present.term
	}
	at, known := r.call.endpoints().endpoint(leader)
	if !known {
		epoch = -1
	}
	if nameShareLeader(resp, kmsg.ShareFetchResponseNodeEndpoint(at), epoch); !known {
		return resp
	}
	switch typed := resp.(type) {
	case *kmsg.ProduceResponse:
		if r.call.version < 10 {
			return resp
		}
		for i := range typed.Topics {
			for k := range typed.Topics[i].Partitions {
				if p := &typed.Topics[i].Partitions[k]; moved(p.ErrorCode) {
					p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = leader, epoch
					typed.Brokers = []kmsg.ProduceResponseBroker{kmsg.ProduceResponseBroker(at)}
				}
			}
		}
	case *fetchResponse:
		// the encoding with records has no such fields; the next response has them
		if r.call.version < 16 || typed.recordBytes() > 0 {
			return resp
		}
		typed.release()
		for i := range typed.Topics {
			for k := range typed.Topics[i].Partitions {
				if p := &typed.Topics[i].Partitions[k]; moved(p.ErrorCode) {
					p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = leader, epoch
					typed.Brokers = []kmsg.FetchResponseBroker{kmsg.FetchResponseBroker(at)}
				}
			}
		}
		return &typed.FetchResponse
	}
	return resp
}
