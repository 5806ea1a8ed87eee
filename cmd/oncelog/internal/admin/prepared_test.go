package admin

import (
	"html"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/txncmd"
)

func TestPage_Prepared(t *testing.T) {
	b := newBed(t, broker.Options{Store: oncelog.Options{Now: func() time.Time { return time.Now().Add(-2 * time.Minute) }}})
	b.admin.Serves(b.broker, b.broker.Addr(), false)
	b.topic("orders", 1, oncelog.CleanupDelete)
	b.want("/metrics", http.StatusOK, "\noncelog_transactions_prepared 0\n", "\noncelog_oldest_prepared_transaction_age_seconds 0\n")
	store := b.broker.Store()
	empty := clitest.Prepare(t, store, "empty", "orders")
	b.want("/", http.StatusOK, "<title>1 prepared transaction waits for its application", "It holds back no readers")
	b.want("/metrics", http.StatusOK, "\noncelog_transactions_prepared 1\n", "\noncelog_oldest_transaction_age_seconds 0\n")

	shop := clitest.Prepare(t, store, "shop", "orders", "a", "b")
	successor, err := store.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "shop", TwoPhase: true})
	must(t, err)
	defer successor.Close(t.Context())
	page := b.want("/", http.StatusOK, "<title>2 prepared transactions wait for their applications", "prepared for 2 min", "<b>2 offsets</b>")
	metrics := b.want("/metrics", http.StatusOK, "\noncelog_transactions_prepared 2\n")
	age, err := strconv.ParseFloat(regexp.MustCompile(`\noncelog_oldest_prepared_transaction_age_seconds (.*)`).FindStringSubmatch(metrics)[1], 64)
	if err != nil || age < 120 || age > 3600 {
		t.Errorf("the age is %v, %v; want two minutes", age, err)
	}

	// The commands of the page end nothing until the operator adds an outcome.
	commands := regexp.MustCompile(`<code>oncelog txn (.*?)</code>`).FindAllStringSubmatch(page, -1)
	if len(commands) != 2 || !strings.Contains(page, string(empty)) || !strings.Contains(page, string(shop)) {
		t.Fatalf("the page has the commands %q", commands)
	}
	for i, found := range commands {
		run := func(more string) error {
			cmd := txncmd.NewCommand()
			cmd.SetArgs(strings.Fields(html.UnescapeString(found[1]) + more))
			cmd.SetOut(io.Discard)
			cmd.SetErr(io.Discard)
			return cmd.Execute()
		}
		if err := run(""); err == nil || store.Transactions().Metrics().Prepared != 2-i {
			t.Errorf("%s has ended the transaction: %v", found[1], err)
		}
		must(t, run(" --force abort"))
	}
	b.want("/", http.StatusOK, "<title>All is well")
	b.want("/metrics", http.StatusOK, "\noncelog_transactions_prepared 0\n")
}

// TestFollowed_Prepared: a node that does not lead finds prepared transactions in the transaction log.
func TestFollowed_Prepared(t *testing.T) {
	b := newBed(t, broker.Options{})
	store, f := b.broker.Store(), followed{}
	must(t, f.update(t.Context(), store)) // A missing transaction log is not an error.
	prepared := clitest.Prepare(t, store, "shop", "")
	must(t, f.update(t.Context(), store))
	if got := f.open["shop"]; got.Prepared != prepared || got.PreparedAt.IsZero() {
		t.Errorf("got %+v, want the prepared id %s", got, prepared)
	}
}
