package releases

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// TestReleases_OwnLog opens the logs that programs wrote without a store, deletes records, and opens them again.
func TestReleases_OwnLog(t *testing.T) {
	eachStore(t, "*-log-*", func(t *testing.T, dir string, o oncelog.Options) {
		for _, start := range []int{30, 45} {
			l := must(log.Open(dir, log.Options{FS: o.FS, Now: o.Now}))
			if start == 30 && strings.Contains(t.Name(), "0.1.0-log-killed") {
				confirmDeletion(t, l, 30)
			}
			checkLog(t, l, start, 100)
			must(l.DeleteRecords(t.Context(), 45))
			must(l.Close(t.Context()))
		}
	})
}

// confirmDeletion repeats a deletion of which release 0.1.0 has left no record, because it was killed before its
// next checkpoint. The removed segment looks like a lost one until then.
func confirmDeletion(t *testing.T, l *log.Log, start int64) {
	_, err := l.Read(l.Frontiers().LogStart, log.ReadOptions{})
	if damage, ok := errors.AsType[*log.CorruptionError](err); !ok || damage.ReadableFrom != start {
		t.Errorf("got %v, want an error that names offset %d", err, start)
	}
	must(l.DeleteRecords(t.Context(), start))
}

// TestReleases_PartitionAsOwnLog opens one partition of each store that was closed, and then the store.
func TestReleases_PartitionAsOwnLog(t *testing.T) {
	eachStore(t, "*-library-clean", func(t *testing.T, dir string, o oncelog.Options) {
		l := must(log.Open(filepath.Join(dir, "accounts-0"), log.Options{FS: o.FS, Now: o.Now}))
		checkLog(t, l, 0, 3000)
		must(l.Close(t.Context()))
		checkWhole(t, dir, o)
	})
}

// checkLog checks that a log has the records from start to end, whose values are their offsets.
func checkLog(t *testing.T, l *log.Log, start, end int) {
	t.Helper()
	var got, want []string
	var records batch.Records
	defer records.Close()
	for at := l.Frontiers().LogStart; at < l.Frontiers().HighWatermark; {
		f := must(l.Read(at, log.ReadOptions{}))
		for b := range f.Batches() {
			for records.Reset(b); records.Next(); {
				got = append(got, string(records.Record().Value))
			}
			check(records.Err())
		}
		at = f.NextOffset()
		f.Close()
	}
	for i := start; i < end; i++ {
		want = append(want, fmt.Sprintf("%-1000d", i))
	}
	if !slices.Equal(got, want) {
		t.Errorf("the log has %.8q, want %.8q", got, want)
	}
}
