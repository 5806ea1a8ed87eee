package releases

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// openOfPair starts the sole voter n1, or its standby n2.
func openOfPair(ctx context.Context, dir string, node int32, o oncelog.Options) *cluster.Node {
	pair := map[int32]string{1: peers[1], 2: peers[2]}
	options := cluster.Options{Node: node, Peers: pair, Listener: awaitListener(ctx, pair[node]), Store: o}
	return must(cluster.Open(filepath.Join(dir, map[int32]string{1: "n1", 2: "n2"}[node]), options))
}

// TestReleases_Standby: the standby follows its voter's next start, and has all records after a move.
func TestReleases_Standby(t *testing.T) {
	eachStore(t, "*-standby-*", func(t *testing.T, dir string, o oncelog.Options) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		defer awaitListener(ctx, lockAddress).Close()
		voter, standby := openOfPair(ctx, dir, 1, o), openOfPair(ctx, dir, 2, o)
		defer voter.Close(ctx)
		defer standby.Close(ctx)
		if !standby.Status().IsStandby() {
			t.Fatalf("node 2 is no standby: %+v", standby.Status())
		}
		retry(ctx, func() error { return voter.SetStandby(ctx, 2, false) }) // it is refused until the standby is current
		asLeader(ctx, standby, 2, func(store *oncelog.Store) { checkRecords(t, store, 30) })
	})
}

// TestReleases_StandbyFailsOver: the standby takes over from its files alone.
func TestReleases_StandbyFailsOver(t *testing.T) {
	eachStore(t, "*-standby-killed", func(t *testing.T, dir string, o oncelog.Options) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		defer awaitListener(ctx, lockAddress).Close()
		until := must(cluster.Failover(ctx, filepath.Join(dir, "n2"), cluster.Options{Store: o}))
		if age := o.Now().Sub(until); age < 0 || age > 15*time.Second {
			t.Errorf("the standby is complete until %v, and was killed at %v", until, o.Now())
		}
		successor := openOfPair(ctx, dir, 2, o)
		defer successor.Close(ctx)
		asLeader(ctx, successor, 2, func(store *oncelog.Store) { checkRecords(t, store, 30) })
	})
}
