package broker_test

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/oncelog/oncelog"
)

// quotaRecord returns a ClientQuotaRecord of Kafka's metadata log.
func quotaRecord(kind, name, key string, value float64) string {
	text := func(s string) string { return string(rune(len(s)+1)) + s }
	return "\x01\x0e\x00\x02" + text(kind) + text(name) + "\x00" + text(key) +
		string(binary.BigEndian.AppendUint64(nil, math.Float64bits(value))) + "\x00\x00"
}

// TestTakeOver_Quotas: the first start takes Kafka's quotas, once. Those that Kafka sets later are named at each
// start until they are taken, and do not replace what was set here.
func TestTakeOver_Quotas(t *testing.T) {
	dir, o := kafkaNode(t)
	o.NodeID, o.Access.Enforce, o.Access.AllowWithoutRule = new(3), true, true
	o.Access.SuperUsers = []string{"User:ANONYMOUS"}
	appendMetadata(t, o.Store.MetadataDir, quotaRecord("user", "hr", "producer_byte_rate", 1024),
		quotaRecord("ip", "host.invalid", "connection_creation_rate", 5))
	if text := said(t, dir, o); !strings.Contains(text, "took over Kafka's quotas") || !strings.Contains(text, "host.invalid") {
		t.Errorf("the log has %q", text)
	}
	// check compares the quotas, and then sets that of the user to 1.
	check := func(want string) {
		t.Helper()
		b := start(t, dir, o)
		defer stop(t, b)
		all, err := admin(t, b).DescribeClientQuotas(t.Context(), false, nil)
		if got := fmt.Sprint(all); err != nil || got != want {
			t.Errorf("got %s, %v, want %s", got, err, want)
		}
		if _, err := admin(t, b).AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("hr")}}, Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1}},
		}}); err != nil {
			t.Fatal(err)
		}
	}
	check("[{{user=hr} [producer_byte_rate=1024.000000]}]")
	appendMetadata(t, o.Store.MetadataDir, quotaRecord("client-id", "app", "request_percentage", 2.5))
	check("[{{user=hr} [producer_byte_rate=1.000000]}]")
	if text := said(t, dir, o); !strings.Contains(text, "other quotas") || strings.Contains(text, "changed ACLs") {
		t.Errorf("the log has %q", text)
	}
	o.TakeOver = oncelog.TakeOverForce
	check("[{{user=hr} [producer_byte_rate=1.000000]} {{client-id=app} [request_percentage=2.500000]}]")
	if o.TakeOver = oncelog.TakeOverAuto; said(t, dir, o) != "" {
		t.Error(said(t, dir, o))
	}
}
