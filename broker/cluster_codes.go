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
func (c *call) errAbsent(how route) *refusal.Error {
	switch v := c.cluster.look(); {
	case v.otherLeader() >= 0 && how.place == atLeader:
		return refusal.New(how.elsewhere, fmt.Sprintf("node %d leads, and has not answered", v.Leader))
	case v.otherLeader() >= 0:
		return refusal.New(how.elsewhere, fmt.Sprintf("node %d leads", v.Leader))
	case v.Leader == v.Node && !c.leads && how.place == atCoordinator:
		return refusal.New(errorcode.CoordinatorLoadInProgress, "this node begins to lead")
	}
	return refusal.New(how.elsewhere, "the cluster has no leader now: see 'oncelog cluster status'")
}

// afterAppend returns the error for a batch that was appended, and whose wait has failed. If the
// lead was lost, the next leader may have the batch, whatever the closed store says.
func (c *call) afterAppend(err error) error {
	if c.cluster != nil && !c.isLeading() {
		return refusal.New(errorcode.RequestTimedOut, "the node has lost the lead: the batch may be stored or not")
	}
	return err
}

// vouch returns a response whose errors are true. A leader that was replaced, and does not know it,
// acknowledges nothing. But it may lack a topic, a producer or a member, and clients give up after
// such errors. So each error waits for a majority, or is replaced by the code for another node.
func (c *call) vouch(resp kmsg.Response, how route) kmsg.Response {
	failed, deposed := false, false
	eachCode(resp, func(code *int16, _ **string) {
		failed = failed || *code != errorcode.None
		deposed = deposed || *code == errorcode.NotLeaderOrFollower
	})
	if !failed {
		return resp
	}
	nearby := !c.leads && c.absent == nil && how.place == atPartition
	if c.absent != nil || deposed || !c.serves() || !c.confirm() {
		reason := c.absent
		if reason == nil {
			reason = c.errAbsent(how)
		}
		eachCode(resp, func(code *int16, text **string) {
			unknown := *code == errorcode.RequestTimedOut && (how == toPartition || how == toController) // it may have been done
			if *code == errorcode.None || unknown || nearby && isTrueNearby(*code) {
				return
			}
			if *code = reason.Code; text != nil {
				*text = &reason.Text
			}
		})
	}
	return c.nameLeader(resp)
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

// refusedList returns an empty response with a code.
func refusedList(req kmsg.Request, refused int16) kmsg.Response {
	resp := req.ResponseKind()
	eachCode(resp, func(code *int16, _ **string) { *code = refused })
	return resp
}

// nameLeader adds the leader, its epoch and its address to the answers of Produce and Fetch that
// send the client elsewhere (KIP-951). The client then needs no Metadata. kmsg writes these tagged fields
// in older versions too, where Java's client fails on them.
func (c *call) nameLeader(resp kmsg.Response) kmsg.Response {
	moved := func(code int16) bool {
		return code == errorcode.NotLeaderOrFollower || code == errorcode.FencedLeaderEpoch
	}
	v := c.cluster.look()
	leader, epoch := v.otherLeader(), v.Term
	if r := c.Broker.role(); r.serves() {
		leader, epoch = c.node(), r.term
	}
	at, known := c.endpoint(leader)
	if !known {
		return resp
	}
	switch r := resp.(type) {
	case *kmsg.ProduceResponse:
		if c.version < 10 {
			return resp
		}
		for i := range r.Topics {
			for k := range r.Topics[i].Partitions {
				if p := &r.Topics[i].Partitions[k]; moved(p.ErrorCode) {
					p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = leader, epoch
					r.Brokers = []kmsg.ProduceResponseBroker{kmsg.ProduceResponseBroker(at)}
				}
			}
		}
	case *fetchResponse:
		if c.version < 16 || r.recordBytes() > 0 { // the encoding with records has no such fields; the next response has them
			return resp
		}
		r.release()
		for i := range r.Topics {
			for k := range r.Topics[i].Partitions {
				if p := &r.Topics[i].Partitions[k]; moved(p.ErrorCode) {
					p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = leader, epoch
					r.Brokers = []kmsg.FetchResponseBroker{kmsg.FetchResponseBroker(at)}
				}
			}
		}
		return &r.FetchResponse
	}
	return resp
}
