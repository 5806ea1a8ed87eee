package broker_test

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/broker"
)

// TestMetrics: requests are counted when their responses are sent.
func TestMetrics(t *testing.T) {
	b := start(t, "", broker.Options{})
	create(t, b, "orders", 1)
	if err := connect(t, b, kgo.DisableIdempotentWrite()).ProduceSync(t.Context(), record("orders", "apples")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	w := dial(t, b)
	w.request(1, fetchRequest("orders", 1, 30*time.Millisecond))
	w.response()
	for _, api := range []string{"Produce", "Fetch"} { // a response is counted after it was sent, and last in Within
		eventually(t, api+" is counted", func() bool {
			return slices.ContainsFunc(b.Metrics().Requests, func(r broker.RequestMetrics) bool {
				return r.API == api && r.Within[len(r.Within)-1].Count > 0
			})
		})
	}
	m := b.Metrics()
	if m.Connections < 2 || m.ReceivedBytes == 0 || m.SentBytes == 0 {
		t.Errorf("%+v", m)
	}
	for _, r := range m.Requests {
		switch r.API {
		case "Fetch":
			if r.Count != 1 || r.Duration < 30*time.Millisecond || r.Within[0].Count != 0 || r.Within[len(r.Within)-1].Count != 1 {
				t.Errorf("%+v", r)
			}
		case "Produce":
			if r.Count != 1 {
				t.Errorf("%+v", r)
			}
		}
	}
}
