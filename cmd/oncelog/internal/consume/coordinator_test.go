package consume

import (
	"context"
	"net"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestCoordinatorWatch_ReportsOnlyTheCoordinator(t *testing.T) {
	refused := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	batched := func(node int32, code int16) kmsg.Response {
		return &kmsg.FindCoordinatorResponse{Coordinators: []kmsg.FindCoordinatorResponseCoordinator{{NodeID: node, ErrorCode: code}}}
	}
	w := newCoordinatorWatch()
	for _, step := range []struct {
		name      string
		response  kmsg.Response
		node      int32
		err, want error
	}{
		{"no coordinator is known", &kmsg.MetadataResponse{}, 0, refused, nil},
		{"the coordinator refuses", batched(2, 0), 2, refused, refused},
		{"the coordinator accepts", batched(2, 0), 2, nil, nil},
		{"the command has ended the attempt", batched(2, 0), 2, context.Canceled, nil},
		{"another node refuses", batched(2, 0), 0, refused, nil},
		{"an error names no other coordinator", batched(-1, kerr.CoordinatorNotAvailable.Code), 2, refused, refused},
		{"an old version names another coordinator", &kmsg.FindCoordinatorResponse{NodeID: 3}, 3, refused, refused},
		{"the former coordinator refuses", &kmsg.MetadataResponse{}, 2, refused, nil},
	} {
		w.observe("", step.response)
		for range 2 { // The library's goroutine must not wait for a receiver.
			w.OnBrokerConnect(kgo.BrokerMetadata{NodeID: step.node}, 0, nil, step.err)
		}
		if got := w.take(); got != step.want {
			t.Errorf("%s: the watch reports %v, want %v", step.name, got, step.want)
		}
	}
}

func TestCoordinatorWatch_ForgetsAnOutageThatIsOver(t *testing.T) {
	for name, end := range map[string]func(*coordinatorWatch){
		"the coordinator returns": func(w *coordinatorWatch) { w.OnBrokerConnect(kgo.BrokerMetadata{NodeID: 2}, 0, nil, nil) },
		"another node takes over": func(w *coordinatorWatch) { w.observe("", &kmsg.FindCoordinatorResponse{NodeID: 3}) },
	} {
		w := newCoordinatorWatch()
		w.observe("", &kmsg.FindCoordinatorResponse{NodeID: 2})
		w.OnBrokerConnect(kgo.BrokerMetadata{NodeID: 2}, 0, nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED})
		end(w)
		if err := w.take(); err != nil {
			t.Errorf("%s, and the watch still reports %v", name, err)
		}
	}
}
