package replica

import (
	"slices"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// giveBucket restarts a node with another bucket.
func (n *node) giveBucket(b *membucket.Bucket) *node {
	n.stop()
	n.options.Tier.Bucket = b
	return n.open()
}

func TestTier_NodeWithWrongBucketRemovesNothing(t *testing.T) {
	for _, kind := range []string{"empty", "old copy"} {
		runTiered(t, 2, func(c *tieredCluster) {
			s, _ := c.leadTiered()
			wrong := membucket.New()
			if kind == "old copy" { // it has some of what the node could remove
				wrong = c.bucket.Clone()
			}
			c.fill(s, t0, 20)
			check(s.SyncTier(ctx))
			before := wrong.Names()

			n := c.nodes[1].giveBucket(wrong).catchUp()
			wantError(n.store().SyncTier(ctx), oncelog.ErrTierOwner)
			wantError(n.store().Metrics().Tier.Err, oncelog.ErrTierOwner)
			s, _ = n.lead()
			c.fill(s, t0, 20)
			wantError(s.SyncTier(ctx), oncelog.ErrTierOwner)
			want(tierOf(s).LocalStart == 0 && slices.Equal(wrong.Names(), before), "%s: the node has %+v, and its bucket %q", kind, tierOf(s), wrong.Names())
			wantHistory(s, 0, 81)

			s, _ = n.giveBucket(c.bucket.Handle()).lead()
			c.settle(s)
			want(tierOf(s).LocalStart > 70, "%s: with the right bucket the node has %+v", kind, tierOf(s))
			wantHistory(s, 0, 81)
		})
	}
}

func TestTier_WrongBucketIsRefusedBeforeFirstUpload(t *testing.T) {
	runTiered(t, 2, func(c *tieredCluster) {
		s, _ := c.nodes[0].lead()
		check(s.SyncTier(ctx))
		wrong := membucket.New()
		n := c.nodes[1].giveBucket(wrong).catchUp()
		wantError(n.store().SyncTier(ctx), oncelog.ErrTierOwner)
		s, _ = n.lead()
		check(s.CreateTopic(ctx, "t", tieredTopic))
		c.fill(s, t0, 41)
		wantError(s.SyncTier(ctx), oncelog.ErrTierOwner)
		want(tierOf(s).LocalStart == 0 && len(wrong.Names()) == 0, "the node has %+v, and its bucket %q", tierOf(s), wrong.Names())
	})
}

// The bucket loses an object after its release. A follower has the last copy, in segments that end elsewhere.
func TestTier_FollowerKeepsWhatBucketHasLost(t *testing.T) {
	runTiered(t, 2, func(c *tieredCluster) {
		c.leadTiered()
		c.bucket.Remove(c.objects()[3])
		n := c.nodes[1].catchUp()
		wantError(n.store().SyncTier(ctx), oncelog.ErrCorrupt)
		want(tierOf(n.store()).LocalStart == 0, "the follower has %+v", tierOf(n.store()))

		s, _ := n.lead()
		c.settle(s)
		m := s.Metrics().Tier
		want(tierOf(s).LocalStart == 35 && m.Uploads == 1 && m.MissingSegments == 0 && len(c.objects()) == 2*m.Segments, "as the leader it has %+v, %+v", tierOf(s), m)
		wantHistory(c.nodes[0].reopen().catchUp().store(), 0, 41)
	})
}
