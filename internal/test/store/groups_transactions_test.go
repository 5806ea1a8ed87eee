package store

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/txn"
)

// commitOffset commits an offset in the transaction of a client.
func (c *client) commitOffset(s *oncelog.Store, group string, offset int64) error {
	return s.Groups().CommitTransactional(c.t.Context(), oncelog.TransactionalCommit{
		Group: group, TransactionalID: c.id, Producer: c.producer, Offsets: []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), offset)},
	})
}

// offsetHistory is a group with commits of two transactions and a plain commit.
type offsetHistory struct {
	group   string
	steps   []string
	commits map[string]bool // transactions that are committed
	clients map[string]*client

	written []offsetRecord
	ended   map[string]bool
}

type offsetRecord struct {
	offset int64
	by     string // id of the transaction; "": a plain commit
}

func (h *offsetHistory) step(t *testing.T, s *oncelog.Store, i int) {
	t.Helper()
	what, who, _ := strings.Cut(h.steps[i], " ")
	var err error
	switch offset := int64(i); what {
	case "plain":
		err = s.Groups().Commit(t.Context(), h.group, []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), offset)}, oncelog.CommitOptions{})
		h.written = append(h.written, offsetRecord{offset, ""})
	case "stage":
		err = h.clients[who].commitOffset(s, h.group, offset)
		h.written = append(h.written, offsetRecord{offset, who})
	case "end":
		err = h.clients[who].end(s, h.commits[who])
		h.ended[who] = true
	}
	if err != nil {
		t.Fatalf("%s: %s: %v", h.group, h.steps[i], err)
	}
}

// look compares with the rule that the last committed record applies.
func (h *offsetHistory) look(t *testing.T, s *oncelog.Store, how string) {
	t.Helper()
	want, open := int64(-1), false
	for _, r := range h.written {
		if r.by == "" || h.ended[r.by] && h.commits[r.by] {
			want = r.offset
		}
		open = open || r.by != "" && !h.ended[r.by]
	}
	if got, err := committed(t, s, h.group, false, partition(0)); got != want || err != nil {
		t.Errorf("%s, %s: %d, %v, want %d", h.group, how, got, err, want)
	}
	if _, err := committed(t, s, h.group, true, partition(0)); errors.Is(err, oncelog.ErrUnstable) != open {
		t.Errorf("%s, %s: %v, and open is %t", h.group, how, err, open)
	}
}

// TestGroups_CommitsInAnyOrder runs a plain commit and those of two transactions, which are
// committed or not, in every possible order. After each step the committed offset must be the
// same in the running store, after a kill or a power loss, and after a clean close.
func TestGroups_CommitsInAnyOrder(t *testing.T) {
	mem := oncelog.NewMemFS()
	o := oncelog.Options{FS: mem, JournalBytes: 1 << 20}
	s := newStore(t, 1, o)
	var all []*offsetHistory
	for _, steps := range orders([]string{"plain", "stage 1", "stage 2", "end 1", "end 2"}) {
		for ends := range 4 {
			h := &offsetHistory{steps: steps, commits: map[string]bool{"1": ends&1 > 0, "2": ends&2 > 0}, clients: map[string]*client{}, ended: map[string]bool{}}
			h.group = fmt.Sprintf("%v, commit %v", steps, h.commits)
			for _, who := range []string{"1", "2"} {
				h.clients[who] = newClient(t, s, h.group+who, txn.InitOptions{})
			}
			all = append(all, h)
		}
	}
	for i := range 5 {
		for _, h := range all {
			h.step(t, s, i)
			h.look(t, s, fmt.Sprint("live after ", i))
		}
		for how, left := range map[string]*oncelog.MemFS{"killed": mem.KillClone(), "power lost": mem.CrashClone(vfs.CrashOptions{})} {
			o.FS = left
			for _, how := range []string{how, how + ", then closed"} {
				again, err := oncelog.Open("data", o)
				if err != nil {
					t.Fatal(err)
				}
				for _, h := range all {
					h.look(t, again, fmt.Sprint(how, " after ", i))
				}
				if err := again.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		if t.Failed() {
			return
		}
	}
}

// orders returns the orders of steps in which nothing ends before it begins.
func orders(steps []string) (all [][]string) {
	if len(steps) == 0 {
		return [][]string{nil}
	}
	for i, first := range steps {
		who, ends := strings.CutPrefix(first, "end ")
		rest := append(append([]string(nil), steps[:i]...), steps[i+1:]...)
		if ends && strings.Contains(strings.Join(rest, ","), "stage "+who) {
			continue
		}
		for _, later := range orders(rest) {
			all = append(all, append([]string{first}, later...))
		}
	}
	return all
}

// TestGroups_AbandonedTransaction: a producer that died with offsets in an ongoing transaction
// blocks others for the same group with another id, until its timeout.
func TestGroups_AbandonedTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memStore(t, 1)
		if err := s.Groups().Commit(t.Context(), "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 5)}, oncelog.CommitOptions{}); err != nil {
			t.Fatal(err)
		}
		dead := newClient(t, s, "dead", txn.InitOptions{Timeout: 30 * time.Second})
		if err := dead.commitOffset(s, "g", 9); err != nil {
			t.Fatal(err)
		}
		newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "heir"})
		synctest.Sleep(29 * time.Second)
		if _, err := committed(t, s, "g", true, partition(0)); !errors.Is(err, oncelog.ErrUnstable) || oncelog.ClassOf(err) != oncelog.ClassRetriable {
			t.Errorf("while it is open: %v, %s", err, oncelog.ClassOf(err))
		}
		synctest.Sleep(12 * time.Second) // timeouts are checked every ten seconds
		wantCommitted(t, s, "g", partition(0), 5)
		s.Close(context.Background())
	})
}

// TestGroups_OffsetsVisibleAfterCommit checks that the offsets are visible when Commit returns,
// and that none is pending for the next transaction.
func TestGroups_OffsetsVisibleAfterCommit(t *testing.T) {
	sample.Slow(t)
	transactions := int64(10_000)
	if sample.IsRace {
		transactions = 1000
	}
	s := newStore(t, 1, oncelog.Options{Durability: oncelog.DurabilityOS})
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	for n := range transactions {
		err := p.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
			return tx.SendOffsets(ctx, "g", oncelog.OffsetOf(partition(0), n))
		})
		if err != nil {
			t.Fatal(err)
		}
		if wantCommitted(t, s, "g", partition(0), n); t.Failed() {
			return
		}
	}
}

// TestGroups_OffsetsWriteFailed: offsets that could not be written are not in the transaction.
// If its client commits anyway, the group keeps its old offsets. A Producer does not commit.
func TestGroups_OffsetsWriteFailed(t *testing.T) {
	failing := false
	broken := errors.New("I/O error")
	o := oncelog.Options{Direct: true, Durability: oncelog.DurabilityOS, FS: faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Faults: []faultfs.Fault{{
		Kinds: []faultfs.Kind{faultfs.Write}, Err: broken,
		Match: func(op faultfs.Op) bool { return failing && strings.Contains(op.Name, "__consumer_offsets") },
	}}})}
	s := newStore(t, 1, o)
	c := newClient(t, s, "id", txn.InitOptions{})
	if err := c.commitOffset(s, "g", 5); err != nil {
		t.Fatal(err)
	}
	if err := c.end(s, true); err != nil {
		t.Fatal(err)
	}
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "other"})
	tx, err := p.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	failing = true
	if err := c.commitOffset(s, "g", 9); !errors.Is(err, broken) {
		t.Errorf("commit of an offset: %v", err)
	}
	if err := tx.SendOffsets(t.Context(), "g", oncelog.OffsetOf(partition(0), 11)); err == nil {
		t.Error("offsets are sent into a log that is latched")
	}
	if err := tx.Commit(t.Context()); !errors.Is(err, oncelog.ErrAbortNeeded) {
		t.Errorf("commit by a producer: %v", err)
	}
	failing = false
	if _, err := s.Transactions().End(t.Context(), c.id, c.producer, txn.EndOptions{Commit: true, TV2: true, Async: true}); err != nil {
		t.Errorf("commit: %v", err)
	}
	if err := s.Reopen(t.Context(), oncelog.TopicPartition{Topic: "__consumer_offsets"}); err != nil {
		t.Fatal(err)
	}
	if err := tx.Abort(t.Context()); err != nil {
		t.Errorf("abort: %v", err)
	}
	if err := owner.Inside(s.Transactions()).Settle(t.Context(), c.id); err != nil {
		t.Fatal(err)
	}
	wantCommitted(t, s, "g", partition(0), 5)
}
