package txn_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// The example's broker waits for the partitions' addition, the records, the decision and the markers. The guide
// build-a-broker.md gives these numbers.
func TestSingleLogs_WaitsDoNotGrowWithTheLogs(t *testing.T) {
	const flushTime = time.Millisecond
	for _, logs := range []int32{1, 2, 8} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			disk := faultfs.New(vfs.NewMem(), faultfs.Plan{})
			var partitions []log.TopicPartition
			for index := range logs {
				partitions = append(partitions, log.TopicPartition{Topic: "orders", Index: index})
			}
			b := openBroker(ctx, disk, partitions...)
			defer b.close(ctx)
			producer := must(b.coordinator.InitProducerID(ctx, "shop", txn.InitOptions{}))
			transact := func() {
				sell(ctx, b, producer, "apples")
				producer = must(b.coordinator.End(ctx, "shop", producer, txn.EndOptions{Commit: true, TV2: true}))
			}
			transact() // The first one also creates files.
			synctest.Wait()
			var flushes atomic.Int32
			disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
				if op.Kind == faultfs.Sync && strings.HasSuffix(op.Name, ".log") {
					flushes.Add(1)
					time.Sleep(flushTime)
				}
				return nil
			}})
			began := time.Now()
			transact()
			if waits := time.Since(began) / flushTime; waits != 4 || flushes.Load() != 2+2*logs {
				t.Errorf("a transaction over %d logs waits %d times for %d flushes, want 4 times for %d", logs, waits, flushes.Load(), 2+2*logs)
			}
			disk.SetPlan(faultfs.Plan{})
		})
	}
}
