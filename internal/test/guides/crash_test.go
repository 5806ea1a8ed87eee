package guides_test

import (
	"testing"

	"github.com/oncelog/oncelog"
)

func TestPlaceOrder_SurvivesPowerLoss(t *testing.T) {
	ctx := t.Context()
	disk := oncelog.NewMemFS()
	store, err := oncelog.Open("data", oncelog.Options{FS: disk})
	check(err)
	defer store.Close(ctx)
	check(store.EnsureTopic(ctx, "orders", oncelog.TopicConfig{}))
	check(store.EnsureTopic(ctx, "shipments", oncelog.TopicConfig{}))
	check(placeOrder(ctx, store, "apples"))

	afterCrash := disk.CrashClone(oncelog.CrashOptions{}) // It loses all that was not flushed.
	recovered, err := oncelog.Open("data", oncelog.Options{FS: afterCrash})
	check(err)
	defer recovered.Close(ctx)
	for _, topic := range []string{"orders", "shipments"} {
		count := 0
		check(recovered.ReadTopic(ctx, topic, func(*oncelog.Record) error {
			count++
			return nil
		}))
		if count != 1 {
			t.Errorf("%s has %d records after the power loss, want 1", topic, count)
		}
	}
}
