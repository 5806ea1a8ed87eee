package broker_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestGroup_FailedDevice: while the records of a group cannot be written, or not be flushed, no
// consumer joins and those that are members stay. When the partition is opened again, the group
// goes on.
func TestGroup_FailedDevice(t *testing.T) {
	sample.Slow(t)
	for _, kind := range []faultfs.Kind{faultfs.Write, faultfs.Sync} {
		for name, protocol := range protocols {
			t.Run(kind.String()+" "+name, func(t *testing.T) {
				t.Parallel()
				var failing atomic.Bool
				disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Faults: []faultfs.Fault{{
					Kinds: []faultfs.Kind{kind}, Err: errors.New("I/O error"),
					Match: func(op faultfs.Op) bool { return failing.Load() && strings.Contains(op.Name, "__consumer_offsets") },
				}}})
				store, err := oncelog.Open("data", oncelog.Options{Direct: true, FS: disk})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = store.Close(context.Background()) }) // what failed before may fail again
				b, err := broker.New(store, quick())
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { stop(t, b) })
				create(t, b, "orders", 4)
				first := joinGroup(t, b, "billing", "orders", protocol...)
				eventually(t, "the first member has all partitions", sharing(first))
				at, errs := owner.Inside(store.Groups()).Publish(t.Context(), "billing", []oncelog.OffsetCommit{oncelog.OffsetOf(oncelog.TopicPartition{Topic: "orders"}, 0)})
				if errs != nil {
					t.Fatal(errs)
				}

				failing.Store(true)
				second := joinGroup(t, b, "billing", "orders", protocol...)
				time.Sleep(500 * time.Millisecond)
				if has := second.partitions(); len(has) > 0 {
					t.Errorf("a member joined without a record of it, and has %v", has)
				}
				failing.Store(false)
				if err := store.Reopen(t.Context(), at.TopicPartition); err != nil {
					t.Fatal(err)
				}
				eventually(t, "two members share the partitions", sharing(first, second))
			})
		}
	}
}
