package releases

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/log/bucket"
)

// TestReleases_Tiered reads a tiered topic across the boundary, uploads more, and restores the store from
// the restore point of the release.
func TestReleases_Tiered(t *testing.T) {
	eachStore(t, "*-tiered-*", func(t *testing.T, dir string, o oncelog.Options) {
		ctx, b := t.Context(), must(bucket.NewDir(nil, filepath.Join(dir, "bucket")))
		o.Tier.Bucket, o.Manual = b, true
		must(oncelog.Restore(ctx, b, filepath.Join(dir, "restored"), oncelog.RestoreOptions{}))
		ends := map[string]int{"store": 110, "restored": 110} // A clean stop writes a last restore point.
		if strings.Contains(t.Name(), "-killed/") || strings.Contains(t.Name(), "/0.4.0-") {
			ends["restored"] = 100
		}
		for name, end := range ends {
			store := must(oncelog.Open(filepath.Join(dir, name), o))
			if c := must(store.Topic("orders")).Config; !c.Tiered || c.LocalRetentionBytes != 1 || c.LocalRetentionAge != time.Hour {
				t.Errorf("%s: the topic has %+v", name, c)
			}
			checkOrders(t, store, end)
			check(store.SyncTier(ctx))
			checkOrders(t, store, end)
			check(store.Close(ctx))
		}
	})
}

// checkOrders compares the topic with the transactions from 30 up to end, of which every third was aborted.
func checkOrders(t *testing.T, store *oncelog.Store, end int) {
	t.Helper()
	orders := oncelog.TopicPartition{Topic: "orders"}
	var got, want []string
	for i := 30; i < end; i++ {
		if i%3 != 0 {
			want = append(want, fmt.Sprintf("%-100d", i))
		}
	}
	reader := must(store.NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{orders}, Isolation: oncelog.ReadCommitted}))
	defer reader.Close()
	for record, err := range reader.Records(t.Context()) {
		check(err)
		got = append(got, string(record.Value))
	}
	if tier := must(store.Find(orders)).Tier(); !slices.Equal(got, want) || tier.LocalStart < 150 {
		t.Errorf("got %.4q, want %.4q; %+v", got, want, tier)
	}
}

// TestOld_RefusesTieredStore: the old release would take the offsets in the bucket for lost.
func TestOld_RefusesTieredStore(t *testing.T) {
	eachStore(t, "*-tiered-clean", func(t *testing.T, dir string, _ oncelog.Options) {
		out, err := old(t, "recover", filepath.Join(dir, "store")).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "has version 3") {
			t.Errorf("the old release does not refuse the store: %v\n%s", err, out)
		}
	})
}
