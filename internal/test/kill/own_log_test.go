package kill

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// ownLogs is the work of a child that writes a log without a store.
const ownLogs = "log"

// The lines of such a child. Each of the last three has an offset.
const (
	saysLogOpen     = "the log is open"
	saysLogAppended = "appended below"
	saysLogDeletes  = "deletes below"
	saysLogDeleted  = "deleted below"
)

type ownLogOrders struct {
	Dir        string
	Durability log.Durability
}

// ownLogLedger has what the children have reported.
type ownLogLedger struct{ appended, deletes, deleted int64 }

// TestOwnLog kills the writer of a log from log.Open, which appends and deletes records.
// While the writer lives, a second one must be refused. Afterwards the log must have every acknowledged record,
// and none that was deleted.
func TestOwnLog(t *testing.T) {
	home, err := os.MkdirTemp(cmp.Or(*dirFlag, t.TempDir()), "log")
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(home, "events")
	var ledger ownLogLedger
	kills := cmp.Or(*roundsFlag, killsDefault)
	for round := range kills {
		o := ownLogOrders{Dir: dir, Durability: []log.Durability{log.DurabilityFsync, log.DurabilityOS}[round%2]}
		err := ledger.runAndKill(t.Context(), o)
		if err == nil {
			// Most checks leave the recovery to the next child.
			err = ledger.check(t.Context(), dir, log.Options{ReadOnly: round%5 != 4})
		}
		if err != nil {
			t.Fatalf("kill %d, in %s: %v", round, dir, err)
		}
	}
	if ledger.deleted == 0 {
		t.Errorf("no child has deleted records: %+v", ledger)
	}
	t.Logf("after %d kills: %+v", kills, ledger)
	if err := os.RemoveAll(home); err != nil {
		t.Error(err)
	}
}

func (g *ownLogLedger) runAndKill(ctx context.Context, o ownLogOrders) error {
	v, err := start(ctx, ownLogs, o)
	if err != nil {
		return err
	}
	// The first child must get as far as a deletion. Some of the others are killed while they start or recover.
	if g.deleted == 0 || rand.IntN(4) > 0 {
		if err := v.await(saysLogOpen); err != nil {
			return err
		}
		if _, err := log.Open(o.Dir, log.Options{}); !errors.Is(err, log.ErrLocked) {
			return v.end(fmt.Errorf("a second writer got %v", err))
		}
	}
	if g.deleted == 0 {
		if err := v.await(fmt.Sprint(saysLogDeleted, " ", ownLogFirstDeletion)); err != nil {
			return err
		}
	}
	time.Sleep(rand.N(60 * time.Millisecond))
	if err := v.kill(func() error { return nil }); err != nil {
		return err
	}
	for _, line := range v.said {
		for text, offset := range map[string]*int64{saysLogAppended: &g.appended, saysLogDeletes: &g.deletes, saysLogDeleted: &g.deleted} {
			if number, found := strings.CutPrefix(line, text); found {
				if _, err := fmt.Sscan(number, offset); err != nil {
					return fmt.Errorf("%q: %w", line, err)
				}
			}
		}
	}
	return nil
}

func (g *ownLogLedger) check(ctx context.Context, dir string, o log.Options) (err error) {
	l, err := log.Open(dir, o)
	if err != nil {
		return err
	}
	defer func() {
		_, closing := l.Close(ctx)
		err = errors.Join(err, closing)
	}()
	f := l.Frontiers()
	if f.LogEnd < g.appended || f.LogStart < g.deleted || f.LogStart > g.deletes {
		return fmt.Errorf("the log has the offsets from %d to %d after %+v", f.LogStart, f.LogEnd, *g)
	}
	var records batch.Records
	defer records.Close()
	for at := f.LogStart; at < f.LogEnd; {
		fetched, err := l.Read(at, log.ReadOptions{})
		if err != nil {
			return err
		}
		for b := range fetched.Batches() {
			records.Reset(b)
			if b.BaseOffset() != at || !records.Next() || string(records.Record().Value) != ownLogValue(at) {
				return fmt.Errorf("offset %d has the batch %v", at, b)
			}
			at++
		}
		fetched.Close()
	}
	return nil
}

func ownLogValue(offset int64) string { return fmt.Sprintf("%0*d", 20+offset%500, offset) }

// A child deletes all but ownLogKept records at each multiple of ownLogPeriod.
const (
	ownLogPeriod        = 40
	ownLogKept          = 33
	ownLogFirstDeletion = ownLogPeriod - ownLogKept
)

// runOwnLog runs a child that writes a log, with encoded orders. It returns only on error.
func runOwnLog(ctx context.Context, encoded []byte) error {
	var o ownLogOrders
	if err := json.Unmarshal(encoded, &o); err != nil {
		return err
	}
	l, err := log.Open(o.Dir, log.Options{Config: log.Config{Durability: o.Durability, SegmentBytes: 8 << 10}})
	if err != nil {
		return err
	}
	fmt.Println(saysLogOpen)
	var builder batch.Builder
	for {
		builder.Reset(nil, batch.Plain)
		builder.Add(time.Now().UnixMilli(), nil, []byte(ownLogValue(l.Frontiers().LogEnd)))
		b, err := builder.Finish()
		if err != nil {
			return err
		}
		a, err := l.Append(ctx, b, log.AppendOptions{})
		if err != nil {
			return err
		}
		end := a.LastOffset + 1
		fmt.Println(saysLogAppended, end)
		if end%ownLogPeriod != 0 {
			continue
		}
		fmt.Println(saysLogDeletes, end-ownLogKept)
		if _, err := l.DeleteRecords(ctx, end-ownLogKept); err != nil {
			return err
		}
		fmt.Println(saysLogDeleted, end-ownLogKept)
	}
}
