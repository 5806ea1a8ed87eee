package admin

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

// throttle gives each client id a quota of 1 KiB/s, and lets the clients exceed it for minutes with one record each.
func (b *bed) throttle(clientIDs ...string) {
	b.topic("flood", 1, oncelog.CleanupDelete)
	altered, err := kadm.NewClient(b.client()).AlterClientQuotas(b.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id"}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1024}},
	}})
	must(b.T, err)
	must(b.T, altered[0].Err)
	for _, id := range clientIDs {
		c := b.client(kgo.ClientID(id), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
		must(b.T, c.ProduceSync(b.Context(), &kgo.Record{Topic: "flood", Value: make([]byte, 200<<10)}).FirstErr())
	}
}

func TestThrottled_Shown(t *testing.T) {
	b := newBed(t, broker.Options{})
	if page := b.want("/", http.StatusOK); strings.Contains(page, "Throttled") {
		t.Error("the page has throttled clients without a quota")
	}
	b.want("/metrics", http.StatusOK, `oncelog_throttled_total{quota="producer_byte_rate"} 0`, "\noncelog_connections_throttled 0\n")
	b.throttle("<img src=x>\"\u202e", "caf\xe9", "caf\xe8")
	b.produce(b.client(kgo.ClientID("modest")), "flood", 0, 1)
	page := b.want("/", http.StatusOK, "<title>All is well", `client id</span> <bdi>&#34;&lt;img src=x&gt;\&#34;\u202e&#34;</bdi>`,
		"<td>producer_byte_rate</td>", `data-name="limit">1.0 KiB/s<`, `data-name="throttled">now<`)
	metrics := b.want("/metrics", http.StatusOK, `oncelog_throttled_total{quota="producer_byte_rate"} 3`,
		`oncelog_throttled_total{quota="consumer_byte_rate"} 0`,
		"oncelog_throttled_client_limit{client_id=\"<img src=x>\\\"\u202e\",ip=\"\",others=\"\",quota=\"producer_byte_rate\",user=\"\"} 1024\n")
	if n := strings.Count(metrics, "\noncelog_throttled_client_seconds_total{"); n != 3 || strings.Contains(page+metrics, "modest") {
		t.Errorf("%d clients have a series, want the 3 that exceed their quota", n)
	}
}

// TestThrottled_Bounded: clients that invent ids do not get a series each.
func TestThrottled_Bounded(t *testing.T) {
	b, ids := newBed(t, broker.Options{}), make([]string, 110)
	for i := range ids {
		ids[i] = fmt.Sprint("client-", i)
	}
	b.throttle(ids...)
	metrics := b.want("/metrics", http.StatusOK, `oncelog_throttled_total{quota="producer_byte_rate"} 110`)
	if n := strings.Count(metrics, "\noncelog_throttled_client_rate{"); n != 100 {
		t.Errorf("%d clients have a series, want 100", n)
	}
}
