package releases

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

// TestReleases_Member: the only node of a cluster leads again with all its records. As a plain store
// it then has what a broker's has.
func TestReleases_Member(t *testing.T) {
	eachStore(t, "*-member-*", func(t *testing.T, dir string, o oncelog.Options) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		n := must(cluster.Open(dir, cluster.Options{Node: 1, Peers: map[int32]string{1: "127.0.0.1:21699"}, Store: o,
			Listener: must(net.Listen("tcp", "127.0.0.1:0"))}))
		check(n.Lead(ctx, func(_ context.Context, store *oncelog.Store) error {
			checkRecords(t, store, 30)
			return nil
		}))
		check(n.Close(ctx))
		detach(t, dir, o)
		checkBroker(t, dir, o, 0) // A detached node removes the members of its groups.
	})
}

func TestReleases_MemberDetached(t *testing.T) {
	eachStore(t, "*-member-*", func(t *testing.T, dir string, o oncelog.Options) {
		detach(t, dir, o)
		checkWhole(t, dir, o)
	})
}

func detach(t *testing.T, dir string, o oncelog.Options) {
	if found := must(node.Detach(t.Context(), dir, o)); found.Lost != nil || len(found.Damaged) > 0 {
		t.Errorf("the member is not whole: %+v", found)
	}
}
