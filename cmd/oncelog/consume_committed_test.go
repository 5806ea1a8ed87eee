package main

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/broker/brokertest"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// hidesBills is the note about the ongoing transaction of a shop.
const hidesBills = "an ongoing transaction hides the records of bills-0 from offset 24 on"

func TestConsume_CommittedByDefault(t *testing.T) {
	sample.Slow(t)
	inShops(t, func(s shop) {
		type result struct {
			values  string
			isNoted bool
		}
		results := map[string]result{
			"":                             {"c0c1c2c3", true},
			"--from -2":                    {"c2c3", true},
			"--from latest":                {"", true},
			"--from 25":                    {"", true},
			"--from -3h":                   {"c0c1c2c3", true},
			"--from -1h":                   {"", true},
			"--until 25":                   {"c0c1c2c3", true},
			"--until 7":                    {"c0c1", false},
			"--max 2":                      {"c0c1", false},
			"--isolation read_uncommitted": {"c0xxxc1xxxc2xxxc3xxxo", false},
		}
		isServed := strings.HasPrefix(s.where, "--server")
		if isServed {
			results["--group g"] = result{"c0c1c2c3", true}
		}
		for flags, want := range results {
			var stdout, stderr strings.Builder
			status := run(strings.Fields("consume --topic bills --format %v "+flags+" "+s.where), &stdout, &stderr)
			if got := (result{stdout.String(), strings.Contains(stderr.String(), hidesBills)}); status != 0 || got != want {
				s.Errorf("%q: exit status %d and %+v, want %+v:\n%s", flags, status, got, want, &stderr)
			}
		}
		if !isServed {
			return
		}
		// The group stays before the hidden record. Once it has read that, the default does not move it back.
		s.offsets("g", "24")
		s.want(0, "", "consume WHERE --topic bills --group g --isolation read_uncommitted")
		s.want(0, "", "consume WHERE --topic bills --group g")
		s.offsets("g", "25")
		for _, internal := range []string{"__consumer_offsets", "__transaction_state"} {
			if s.want(0, "", "consume WHERE --format %o --topic "+internal) == "" {
				s.Errorf("%s shows no records", internal)
			}
		}
	})
}

// noteHook is a standard error that calls a function at each note about an ongoing transaction.
type noteHook func()

func (h noteHook) Write(b []byte) (int, error) {
	if strings.Contains(string(b), "an ongoing transaction hides the records of t-0 from offset 0 on") {
		h()
	}
	return len(b), nil
}

// The transaction ends only after the command has reported it.
func TestConsume_FollowReportsOngoingTransaction(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	for flags, want := range map[string]string{
		"SERVER": "ab", "SERVER --group g": "ab", "SERVER --from latest": "ab", "SERVER --from 1": "b", "SERVER --from -1h": "b",
		"DIR": "ab", "DIR --from 1": "b", "DIR --from -1h": "b",
	} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			b := brokertest.StartWith(t, dir, broker.Options{Store: oncelog.Options{Direct: true}}, "t")
			p, err := b.Store().NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "till", TransactionTimeout: 15 * time.Minute})
			noError(t, err)
			tx, err := p.Begin(t.Context())
			noError(t, err)
			for _, m := range []oncelog.Message{{Value: []byte("a"), Timestamp: time.Now().Add(-2 * time.Hour)}, {Value: []byte("b")}} {
				_, err := tx.Send(t.Context(), "t", m)
				noError(t, err)
			}
			noError(t, p.Flush(t.Context()))

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var stdout strings.Builder
			where := strings.NewReplacer("SERVER", "--server="+b.Addr(), "DIR", dir).Replace(flags)
			root := newRootCommand()
			root.SetArgs(strings.Fields(fmt.Sprintf("consume --topic t --format %%v --follow %s --max %d", where, len(want))))
			root.SetOut(&stdout)
			root.SetErr(noteHook(func() { noError(t, tx.Commit(ctx)) }))
			noError(t, root.ExecuteContext(ctx))
			if stdout.String() != want {
				t.Errorf("got %q, want %q", &stdout, want)
			}
		})
	}
}
