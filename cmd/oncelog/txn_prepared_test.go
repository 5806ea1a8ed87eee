package main

import (
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// preparedShop returns a directory in which the ids "kept" and "lost" were prepared an hour ago, each with a record
// of its name. A second producer has taken "kept" over, and has not resolved it.
func preparedShop(t *testing.T) (s shop, kept, lost string) {
	s, ctx := shop{t, t.TempDir()}, t.Context()
	store, err := oncelog.Open(s.where, oncelog.Options{Direct: true, Now: func() time.Time { return time.Now().Add(-time.Hour) }})
	noError(t, err)
	noError(t, store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}))
	kept, lost = string(clitest.Prepare(t, store, "kept", "orders", "kept")), string(clitest.Prepare(t, store, "lost", "orders", "lost"))
	for id, twoPhase := range map[string]bool{"kept": true, "plain": false} {
		p, err := store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: id, TwoPhase: twoPhase})
		noError(t, err)
		noError(t, p.Close(ctx))
	}
	noError(t, store.Close(ctx))
	return s, kept, lost
}

func TestTxn_Prepared(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	for _, where := range []string{"directory", "broker"} {
		t.Run(where, func(t *testing.T) {
			s, kept, lost := preparedShop(t)
			dir, before := s.where, contentsOf(t, s.where)
			if where == "broker" {
				s = s.served()
			}
			s.column("txn list WHERE --prepared", "transaction", "prepared_id", kept+" "+lost)
			s.column("txn list WHERE --prepared", "transaction", "timeout_ms", "null null")
			s.column("txn describe WHERE kept", "partition", "holds_back", "true")
			if out := s.want(0, "", "txn list WHERE"); !regexp.MustCompile(`\nlost .* Ongoing .*\n +` + lost + ` +1h\S* +-\nplain `).MatchString(out) {
				t.Errorf("the list lacks the prepared id and its age:\n%s", out)
			}

			s.want(2, "is prepared", "txn abort WHERE kept")
			if out := s.want(0, "", "txn hanging WHERE --max-transaction-timeout 0s"); out != "" {
				t.Errorf("a prepared transaction hangs:\n%s", out)
			}
			s.want(2, "cannot be undone", "txn resolve WHERE kept --prepared-id", kept)
			s.want(2, "--prepared-id is missing", "txn resolve WHERE kept --force commit")
			s.want(2, "want commit or abort", "txn resolve WHERE kept --force yes --prepared-id", kept)
			s.want(2, "is "+kept+", not", "txn resolve WHERE kept --force commit --prepared-id", lost)
			s.want(2, "has no prepared transaction", "txn resolve WHERE plain --force commit --prepared-id", kept)
			s.want(2, "no transactional id", "txn resolve WHERE absent --force commit --prepared-id", kept)
			if where == "directory" && !maps.Equal(before, contentsOf(t, dir)) {
				t.Error("a refused command has changed the directory")
			}
			s.want(0, "", "txn hanging WHERE --max-transaction-timeout 0s --end")
			s.column("txn list WHERE --prepared", "transaction", "prepared_id", kept+" "+lost)

			s.want(0, "aborted the prepared transaction "+lost, "txn resolve WHERE lost --force abort --prepared-id", lost)
			s.column("txn list WHERE --prepared", "transaction", "prepared_id", kept)
			s.column("txn resolve WHERE kept --force commit --prepared-id "+strings.ToUpper(kept), "transaction", "state", "CompleteCommit")
			s.want(2, "is already committed", "txn resolve WHERE kept --force abort --prepared-id", kept)
			if where == "broker" { // as after a timeout
				s.want(0, "is already committed", "txn resolve WHERE kept --force commit --prepared-id", kept)
				s.want(0, "is already aborted", "txn resolve WHERE lost --force abort --prepared-id", lost)
			}
			s.want(2, "has no prepared transaction", "txn resolve WHERE lost --force commit --prepared-id", lost)
			s.column("txn describe WHERE kept", "transaction", "last_committed_id", kept)
			if got := s.want(0, "", "consume WHERE --topic orders --format %v"); got != "kept" {
				t.Errorf("readers get %q, want only the committed record", got)
			}
		})
	}
}

// TestDump_Prepared: the transaction log shows the prepared id.
func TestDump_Prepared(t *testing.T) {
	t.Parallel()
	s, kept, _ := preparedShop(t)
	if out := s.want(0, "", "dump WHERE --records -o json"); !strings.Contains(out, `"prepared_id":"`+kept+`"`) {
		t.Errorf("the dump lacks the prepared id %s:\n%s", kept, out)
	}
}

// leavePrepared prepares a transaction in the directory of a node that is not running and has no cluster yet.
func (s *site) leavePrepared(dir string) string {
	store, err := oncelog.Open(filepath.Join(s.dir, dir), oncelog.Options{})
	noError(s.T, err)
	noError(s.T, store.CreateTopic(s.Context(), "events", oncelog.TopicConfig{}))
	prepared := clitest.Prepare(s, store, "shop", "events", "paid")
	noError(s.T, store.Close(s.Context()))
	return string(prepared)
}

// resolvePrepared finds the transaction of leavePrepared on a node that does not lead, and commits it there.
func (s *site) resolvePrepared(node int, prepared string) {
	server := " --server " + s.expand(fmt.Sprint("HOST:1909", node))[0]
	s.page(node, "metrics", "\noncelog_transactions_prepared 1\n")
	s.page(node, "", `(?s)prepared for \d+.*events-0.*<code>oncelog txn resolve shop`+server+" --prepared-id "+prepared+"</code>")
	s.want(0, prepared, "txn list --prepared"+server)
	s.want(2, "is prepared", "txn abort shop"+server)
	s.want(0, "CompleteCommit", "txn resolve shop --force commit --prepared-id "+prepared+server)
	s.page(node, "metrics", "\noncelog_transactions_prepared 0\n")
	s.want(0, "paid", "consume --topic events"+server)
}
