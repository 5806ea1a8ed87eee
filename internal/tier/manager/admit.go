package manager

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log/bucket"
)

// ErrOwner reports that the prefix of the bucket is not the one of this store.
var ErrOwner = errors.New("oncelog: the prefix of the bucket does not belong to this store")

// Check returns an error unless the bucket answers and is the one of this store. It writes nothing.
func (m *Manager) Check(ctx context.Context) error {
	err := m.checkOnce(ctx)
	if errors.Is(err, ErrOwner) { // a listing can lack a claim that the leader replaces meanwhile
		err = m.checkOnce(ctx)
	}
	return err
}

func (m *Manager) checkOnce(ctx context.Context) error {
	claims, err := m.owner.claims(ctx)
	if err != nil {
		return err
	}
	if id, _, err := m.identity(); err != nil || id == (tier.Identity{}) && m.o.Cluster != nil {
		return err // a new node does not know the identity of its cluster yet
	}
	return m.admit(ctx, claims)
}

// sampleCount is how many segments are looked for to decide whether a bucket is the one of the store.
const sampleCount = 64

// admit returns ErrOwner unless the store may use a prefix with these claims.
//
// The name of a claim says how much of the state topic its bucket has seen. A bucket that lacks a segment from
// before that has lost it, which concerns one partition. One that lacks a later segment is another bucket, or an
// old copy. These rules are for the first claim after a start; proof.go has the one for the time after it.
func (m *Manager) admit(ctx context.Context, claims []tier.Claim) error {
	id, recorded, err := m.identity()
	if err != nil {
		return err
	}
	related := slices.ContainsFunc(claims, func(c tier.Claim) bool { return c.Family == id.Family })
	if !related && len(claims) > 0 {
		return fmt.Errorf("%w: the store %v uses %v. Give this store a prefix of its own, or run 'oncelog restore' to continue that store",
			ErrOwner, claims[0].History, m.bucket)
	}
	claimed, own, last := recorded.Claimed && recorded.Identity == id, ofHistory(claims, id.History), m.owner.last.Load()
	if m.o.AcceptIncomplete || related && !claimed || last != nil && isListed(last, own) {
		return nil
	}
	progress := int64(0)
	for _, c := range own {
		progress = max(progress, c.Progress)
	}
	recent, err := m.o.Table.LastSince(progress)
	if err != nil {
		return err
	}
	for _, e := range recent[:min(len(recent), sampleCount)] {
		what := fmt.Sprintf("has neither its claim nor its segment %v", e.Name)
		if len(own) > 0 {
			what = fmt.Sprintf("is an old copy of its bucket, from before the upload of the segment %v", e.Name)
		}
		// A store that was restored from this bucket has no claim yet, and knows that segments may be lost.
		if err = m.require(ctx, e.Name.String(), what); claimed && err != nil || !claimed && !errors.Is(err, ErrOwner) {
			break
		}
	}
	if err != nil || !claimed || len(own) > 0 || len(recent) > 0 {
		return err
	}
	// A single store without segments may move to another address. A node must not move without the others.
	points := tier.PointsPrefix(id.History)
	switch {
	case m.o.Cluster != nil:
		return m.require(ctx, points, fmt.Sprintf("has nothing of the store %v, which this cluster has claimed in another bucket", id.History))
	case !related && hasClaimedAt(recorded, m.bucket):
		return m.require(ctx, points, fmt.Sprintf("is not mounted, or was emptied: it has lost the claim of the store %v", id.History))
	}
	return nil
}

func isListed(c *tier.Claim, claims []tier.Claim) bool {
	return slices.ContainsFunc(claims, func(x tier.Claim) bool { return x.Name() == c.Name() })
}

var errListed = errors.New("the bucket has such an object")

// require returns ErrOwner unless the name of some object begins with a prefix. Unlike a read, the listing also
// works for an object that is archived. what says what the bucket is otherwise.
func (m *Manager) require(ctx context.Context, prefix, what string) error {
	switch err := bucket.Walk(ctx, m.bucket, prefix, func(bucket.Object) error { return errListed }); {
	case errors.Is(err, errListed):
		return nil
	case err != nil:
		return err
	}
	return fmt.Errorf("%w: %v %s, so no local segment is removed. Give every node the bucket and prefix to which the store has uploaded, or copy all "+
		"objects from there. If that bucket is lost, set oncelog.tier.accept.incomplete=true (Tier.AcceptIncomplete) for one start", ErrOwner, m.bucket, what)
}
