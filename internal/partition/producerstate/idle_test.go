package producerstate

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
)

// restarted returns the table of the next run, after a run that began at the time 0 and ended at now.
func restarted(t *testing.T, old *Table, now int64) *Table {
	t.Helper()
	f := NewIdleFile(Run{Lived: now, To: now}, 100)
	file := f.Header()
	for more := true; more; {
		file, more = f.Next(file, old, 1)
	}
	table, err := LoadSnapshot(Options{}, old.AppendSnapshot(nil), 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	if !table.RestoreIdle(f.Seal(file), 100) {
		t.Fatal("the file is invalid")
	}
	mustAudit(t, table)
	return table
}

// TestForgetRestored_KeepsProducersThatMayRetry has three producers that last wrote in another order than first.
func TestForgetRestored_KeepsProducersThatMayRetry(t *testing.T) {
	table := New(Options{})
	for i, id := range []int64{1, 2, 3, 1} {
		table.ApplyData(&batch.Header{BaseOffset: int64(i), Producer: batch.Producer{ID: id}}, 100*int64(i))
	}
	table = restarted(t, restarted(t, table, 400), 600) // Producers 2, 3 and 1 have been idle for 900, 800 and 700 ms.
	var limit Limit
	table.SetLimit(&limit)
	limit.Set(4, 0)
	if n := table.ForgetRestored(0, 10) + table.Forget(0, 0, 10); n != 0 {
		t.Fatalf("%d producers that may retry were forgotten", n)
	}
	limit.Set(4, time.Second)
	table.Retried(2, 0)
	for _, step := range []struct{ idle, gone int64 }{{800, 3}, {700, 1}} {
		if n := table.ForgetRestored(step.idle+1, 10); n != 0 {
			t.Fatalf("%d producers were forgotten for an idle time of %d ms", n, step.idle+1)
		}
		n := table.ForgetRestored(step.idle, 10)
		if _, known := table.Info(step.gone); known || n != 1 {
			t.Fatalf("%d producers were forgotten for %d ms, want only producer %d", n, step.idle, step.gone)
		}
	}
	if n := table.ForgetRestored(0, 10); n != 0 {
		t.Error("the producer that has just retried was forgotten")
	}
}
