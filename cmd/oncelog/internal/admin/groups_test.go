package admin

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/groupcmd"
)

// TestLag_OneDefinition: the page, the metrics and the command show the same lag for each way in which a
// group can be stuck. The topic has 10 offsets: 2 are deleted, and the last 4 wait for a transaction.
func TestLag_OneDefinition(t *testing.T) {
	b := newBed(t, broker.Options{})
	b.topic("orders", 1, oncelog.CleanupDelete)
	plain, open := b.client(), b.client(kgo.TransactionalID("import"))
	b.produce(plain, "orders", 0, 6)
	must(t, open.BeginTransaction())
	b.produce(open, "orders", 0, 1)
	b.produce(plain, "orders", 0, 3)
	p, err := b.broker.Store().Find(oncelog.TopicPartition{Topic: "orders"})
	must(t, err)
	_, err = p.DeleteRecords(t.Context(), 2)
	must(t, err)
	for group, offset := range map[string]int64{"behind": 3, "at-transaction": 6, "in-transaction": 8, "at-end": 10, "deleted": 1, "beyond": 11} {
		b.commit(group, "orders", 0, offset)
	}
	for group, protocol := range map[string][]kgo.Opt{"classic-member": nil, "consumer-member": {kgo.ServerSideBalancer()}} {
		must(t, b.client(append(protocol, kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())...).PollFetches(t.Context()).Err())
	}
	page, metrics := b.want("/", http.StatusOK), b.want("/metrics", http.StatusOK,
		`oncelog_group_lag_offsets{group="at-transaction",topic="orders"} 4`, `oncelog_group_lag_unknown_partitions{group="beyond"} 1`)
	b.want("/groups/deleted", http.StatusOK, ">1 deleted unread<")
	for group, want := range map[string]string{"behind": "7", "at-transaction": "4", "in-transaction": "2", "at-end": "0", "deleted": "8", "beyond": "",
		"classic-member": "8", "consumer-member": "8"} {
		var described strings.Builder
		cmd := groupcmd.NewCommand()
		cmd.SetArgs([]string{"describe", group, "--server", b.broker.Addr(), "-o", "json"})
		cmd.SetOut(&described)
		must(t, cmd.Execute())
		own := b.want("/groups/"+group, http.StatusOK)
		for _, view := range []struct{ name, text, pattern string }{
			{"page", page, `<bdi>%s</bdi>.*data-name="lag">(\d+)<`},
			{"topic's page", b.want("/topics/orders", http.StatusOK), `<bdi>%s</bdi>.*data-name="lag">(\d+)<`},
			{"group's page", own, `(?s)<bdi>%s</bdi>.*id="lag">(\d+)<`},
			{"group's plot", own, `(?s)<bdi>%s</bdi>.*total</span> (\d+) offset`},
			{"group's partition", own,
				`(?s)<bdi>%s</bdi>.*data-name="partition">0</td><td class="n" data-name="lag">(\d+)`},
			{"metrics", metrics, `oncelog_group_lag_offsets\{group="%s",topic="orders"\} (\d+)`},
			{"command", described.String(), `(?s)"%s".*"lag":(\d+)`},
		} {
			got := ""
			if found := regexp.MustCompile(fmt.Sprintf(view.pattern, group)).FindStringSubmatch(view.text); found != nil {
				got = found[1]
			}
			if got != want {
				t.Errorf("the %s has the lag %q for the group %s, want %q", view.name, got, group, want)
			}
		}
	}
}
