package manager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log/bucket"
)

// This file has the proof that the bucket is still the one that a running store has claimed.
//
// A disk can be unmounted between any two requests, and an endpoint can begin to serve an old copy. Such a bucket
// accepts every put and returns what it was given, so an object that was just put proves nothing. Only an object
// from before the change does, and the store uses its last claim for that. A new claim takes over once one listing
// has shown it together with the old one.
//
// The store asks for the proof after it has put a segment and before it reads that back. If the bucket was another
// one during the put, either the proof fails or the segment is not found. So the table has no segment that went to
// the wrong place, and admit can rely on the table at the next startup.
//
// If a leader uses a copy of the bucket that has all segments, the other nodes refuse their bucket after its
// first upload, and keep their segments.
//
// The proof costs one more listing for each segment, claim and restore point. At startup, a copy of the bucket that
// has all segments cannot be distinguished from the original.

// shows reports whether a listing has a claim, or the claim of a later leader or a copy that has replaced it.
func shows(claims []tier.Claim, c *tier.Claim) bool {
	replaces := func(x tier.Claim) bool {
		return x.History == c.History && x.Token != c.Token && x.Progress >= c.Progress
	}
	return isListed(c, claims) || slices.ContainsFunc(claims, replaces)
}

// listingsMax is how often the claims are listed while they change.
const listingsMax = 5

// prove returns ErrOwner unless the claims that list returns show the last claim of this opening, if it has one.
func (o *claimant) prove(list func() ([]tier.Claim, error)) error {
	for try := 1; ; try++ {
		last := o.last.Load()
		claims, err := list()
		if err != nil || last == nil || shows(claims, last) {
			return err
		}
		// A listing can lack both names of a claim that is replaced meanwhile.
		mayHaveChanged := try == 1 || o.last.Load() != last
		if mayHaveChanged && try < listingsMax {
			continue
		}
		o.valid.Store(nil)
		what := "is not mounted, or was emptied or replaced"
		if len(ofHistory(claims, last.History)) > 0 {
			what = "has become an old copy of its bucket"
		}
		return fmt.Errorf("%w: %v %s: it lacks %s, which this store has put there. No local segment is removed, and the store continues "+
			"when its bucket is back. If that bucket is lost, restart once with oncelog.tier.accept.incomplete=true (Tier.AcceptIncomplete)",
			ErrOwner, o.m.bucket, what, last.Name())
	}
}

// claims lists the claims in the bucket, and returns the error of prove.
func (o *claimant) claims(ctx context.Context) (claims []tier.Claim, err error) {
	err = o.prove(func() ([]tier.Claim, error) {
		claims, err = tier.Claims(ctx, o.m.bucket)
		return claims, err
	})
	return claims, err
}

var errClaimAstray = errors.New("the bucket has changed while the claim of this store was put")

// takeOver makes a claim that was just put the proof, if it is in the bucket that had some claims before. Otherwise
// it deletes the claim, with which a wrong bucket would pass at the next startup.
func (o *claimant) takeOver(ctx context.Context, c *tier.Claim, before []tier.Claim) error {
	after, err := tier.Claims(ctx, o.m.bucket)
	if err != nil {
		return err
	}
	if !isListed(c, after) || !continues(withoutClaim(before, c), withoutClaim(after, c), c.History) {
		return errors.Join(errClaimAstray, o.m.bucket.Delete(ctx, c.Name()))
	}
	o.last.Store(c)
	return nil
}

func withoutClaim(claims []tier.Claim, c *tier.Claim) []tier.Claim {
	return slices.DeleteFunc(slices.Clone(claims), func(x tier.Claim) bool { return x.Name() == c.Name() })
}

// continues reports whether a listing has the newest claim of an earlier listing, or a later one of that store. It
// takes the claim from a history if it can.
func continues(before, after []tier.Claim, history tier.ID) bool {
	if own := ofHistory(before, history); len(own) > 0 {
		before = own
	}
	if len(before) == 0 {
		return true
	}
	newest := slices.MaxFunc(before, func(a, b tier.Claim) int { return cmp.Compare(a.Progress, b.Progress) })
	return slices.ContainsFunc(after, func(x tier.Claim) bool { return x.History == newest.History && x.Progress >= newest.Progress })
}

// newToken returns a token whose lower half is the checksum of the bucket's address. An empty bucket at a new
// address is the operator's choice, and one at an address that the store has claimed is a disk that is not mounted.
func newToken(b bucket.Bucket) tier.ID {
	return max(tier.NewID()>>32, 1)<<32 | tier.ID(addressSum(b))
}

// hasClaimedAt reports whether a store has used the address of a bucket for one of its recent claims.
func hasClaimedAt(recorded tier.Owner, b bucket.Bucket) bool {
	return slices.ContainsFunc(recorded.Tokens, func(token tier.ID) bool { return hasAddress(token, b) })
}

func hasAddress(token tier.ID, b bucket.Bucket) bool { return uint32(token) == addressSum(b) }

func addressSum(b bucket.Bucket) uint32 { return crc32c.Sum([]byte(b.String())) }
