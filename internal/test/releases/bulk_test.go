package releases

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// TestReleases_Bulk starts three nodes that have written their records once. Those of the killed cluster are above the
// recovery points, so recovery cuts the only copy that each node has.
func TestReleases_Bulk(t *testing.T) {
	eachStore(t, "*-bulk-*", func(t *testing.T, dir string, o oncelog.Options) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		defer awaitListener(ctx, lockAddress).Close()
		nodes := map[int32]*cluster.Node{}
		for node, address := range peers {
			options := cluster.Options{Node: node, Peers: peers, Listener: awaitListener(ctx, address), Store: o}
			nodes[node] = must(cluster.Open(filepath.Join(dir, fmt.Sprint("n", node)), options))
			defer nodes[node].Close(ctx)
		}
		for node, n := range nodes {
			asLeader(ctx, n, node, func(store *oncelog.Store) { checkBulk(t, store) })
		}
	})
}

// TestReleases_BulkDetached makes each of those nodes a plain store, so that no other node can help it.
func TestReleases_BulkDetached(t *testing.T) {
	eachStore(t, "*-bulk-*", func(t *testing.T, dir string, o oncelog.Options) {
		for node := range peers {
			own := filepath.Join(dir, fmt.Sprint("n", node))
			detach(t, own, o)
			store := must(oncelog.Open(own, o))
			checkBulk(t, store)
			check(store.Close(t.Context()))
		}
	})
}

// checkBulk compares a store with what write.sh has produced.
func checkBulk(t *testing.T, store *oncelog.Store) {
	t.Helper()
	reader := must(store.NewReader(oncelog.ReaderOptions{Topic: "bulk"}))
	defer reader.Close()
	letter := byte('A')
	for record, err := range reader.Records(t.Context()) {
		check(err)
		if !bytes.Equal(record.Value, bytes.Repeat([]byte{letter}, 900_000)) {
			t.Errorf("offset %d has %d bytes, want 900,000 times %c", record.Offset, len(record.Value), letter)
		}
		letter++
	}
	if letter != 'I' {
		t.Errorf("the topic has %d records, want 8", letter-'A')
	}
}
