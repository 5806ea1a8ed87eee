package manager

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/bucket"
)

// claimant keeps the claim of the store in the bucket. It is safe for concurrent use.
type claimant struct {
	m *Manager

	last   atomic.Pointer[tier.Claim] // the last claim that it has put, which the bucket must show; nil: none
	valid  atomic.Pointer[tier.Claim] // the same, or nil while it is in doubt
	others atomic.Int64               // how many other histories the last listing had

	mu lock // held while the claim is renewed; it comes before the lock of the recorder
	// mine has the last tokens that it has recorded, oldest first. It is replaced under mu, and never changed.
	mine atomic.Pointer[[]tier.ID]
}

func (o *claimant) tokens() []tier.ID { return *cmp.Or(o.mine.Load(), new([]tier.ID)) }

// lastOf returns the last of some tokens, or 0.
func lastOf(tokens []tier.ID) tier.ID {
	if len(tokens) == 0 {
		return 0
	}
	return tokens[len(tokens)-1]
}

func (o *claimant) isMine(token tier.ID) bool { return slices.Contains(o.tokens(), token) }

// session returns the access to the bucket, and claims the prefix first if that is necessary.
func (o *claimant) session(ctx context.Context) (tier.Session, error) {
	c := o.valid.Load()
	if c == nil {
		if err := o.mu.Lock(ctx); err != nil {
			return tier.Session{}, err
		}
		defer o.mu.Unlock()
		if c = o.valid.Load(); c == nil {
			var err error
			if c, err = o.renewLocked(ctx, false); err != nil {
				return tier.Session{}, err
			}
		}
	}
	return o.sessionOf(c), nil
}

// renewed does the same as session, but always checks the bucket and brings the claim up to date first.
func (o *claimant) renewed(ctx context.Context) (tier.Session, error) {
	c, err := o.update(ctx, false)
	if c == nil {
		return tier.Session{}, err
	}
	return o.sessionOf(c), nil // the task of the claim reports an old one that cannot be deleted
}

func (o *claimant) sessionOf(c *tier.Claim) tier.Session {
	s := tier.Session{Identity: c.Identity, Bucket: o.m.bucket}
	s.Fence = func(ctx context.Context) error { return o.fence(ctx, c, true) }
	s.Stamp = func(ctx context.Context) (tier.Claim, error) { return o.stamp(ctx, c.History) }
	s.Others = func(ctx context.Context) (*tier.Others, error) { return o.m.others(ctx, s) }
	s.Missing = func(ctx context.Context) ([]tier.Entry, error) { return o.m.sweeper.missingSegments(ctx, s) }
	return s
}

// stamp implements tier.Session.Stamp for a history.
func (o *claimant) stamp(ctx context.Context, history tier.ID) (tier.Claim, error) {
	c, err := o.update(ctx, true)
	_, unrecorded := errors.AsType[storeError](err)
	switch {
	case c != nil && c.History == history: // the task of the claim reports an old one that cannot be deleted
		return *c, nil
	case c != nil:
		return tier.Claim{}, errClaimLost
	case unrecorded && o.valid.Load() != nil:
		return tier.Claim{}, ctx.Err()
	}
	return tier.Claim{}, err
}

var errClaimLost = errors.New("the claim of this store in the bucket has changed; a copy of the store may be running")

// fence implements tier.Session.Fence for the session of a claim. Without confirm it shows only that no
// later leader has claimed the bucket yet.
func (o *claimant) fence(ctx context.Context, c *tier.Claim, confirm bool) error {
	claims, err := o.claims(ctx)
	if err != nil {
		return err
	}
	if cluster := o.m.o.Cluster; cluster != nil && confirm {
		if err := cluster.Confirm(ctx); err != nil {
			return err
		}
	}
	recorded, err := o.m.o.Table.Owner()
	if err != nil {
		return err
	}
	claims = ofHistory(claims, c.History)
	hasOwn := slices.ContainsFunc(claims, func(x tier.Claim) bool { return o.isMine(x.Token) })
	hasUnknown := slices.ContainsFunc(claims, func(x tier.Claim) bool { return !slices.Contains(recorded.Tokens, x.Token) })
	if recorded.History == c.History && hasOwn && !hasUnknown {
		return nil
	}
	if valid := o.valid.Load(); valid != nil && valid.History == c.History {
		o.valid.CompareAndSwap(valid, nil)
	}
	return errClaimLost
}

func ofHistory(claims []tier.Claim, history tier.ID) []tier.Claim {
	return slices.DeleteFunc(slices.Clone(claims), func(c tier.Claim) bool { return c.History != history })
}

// renew is the task that claims the prefix, and then keeps the claim current.
func (o *claimant) renew(ctx context.Context, _ bool) error {
	_, err := o.update(ctx, false)
	return err
}

func (o *claimant) update(ctx context.Context, stamp bool) (*tier.Claim, error) {
	if err := o.mu.Lock(ctx); err != nil {
		return nil, err
	}
	defer o.mu.Unlock()
	return o.renewLocked(ctx, stamp)
}

// renewLocked checks the bucket, and brings the claim up to date. With stamp the claim gets a new token.
func (o *claimant) renewLocked(ctx context.Context, stamp bool) (*tier.Claim, error) {
	m := o.m
	if err := m.o.Supported(); err != nil {
		return nil, err
	}
	claims, err := o.claims(ctx)
	if err != nil {
		return nil, err
	}
	err = m.admit(ctx, claims)
	if err == nil {
		err = o.checkTakeover(ctx)
	}
	if err != nil {
		if errors.Is(err, ErrOwner) {
			o.valid.Store(nil)
		}
		return nil, err
	}
	recorded, err := o.record(ctx, claims, stamp)
	if err != nil {
		return nil, err
	}
	if !recorded.Claimed {
		// Only after the first put does a missing claim show that another program has removed it.
		first, err := o.put(ctx, recorded, claims)
		if err != nil {
			return nil, err
		}
		recorded.Claimed, claims = true, append(claims, *first)
		if err := m.state.write(ctx, recorded.Record()); err != nil {
			return nil, err
		}
	}
	c, err := o.put(ctx, recorded, claims)
	if err != nil {
		return nil, err
	}
	o.valid.Store(c)
	return c, o.deleteOld(ctx, c, claims)
}

// checkTakeover checks the bucket that an earlier leader of this history has left. A store that was restored or
// copied begins a new history, and knows that segments may be lost.
func (o *claimant) checkTakeover(ctx context.Context) error {
	id, recorded, err := o.m.identity()
	if err != nil || recorded.Identity != id || !recorded.Cluster {
		return err
	}
	return o.m.checkUnproved(ctx)
}

// put puts the claim that goes with the state topic, unless it is among the claims that are known to be right.
func (o *claimant) put(ctx context.Context, recorded tier.Owner, claims []tier.Claim) (*tier.Claim, error) {
	m, c := o.m, &tier.Claim{Identity: recorded.Identity, Token: lastOf(recorded.Tokens)}
	var holds []tier.Hold
	var current bool
	err := m.state.update(ctx, func(end int64) (_ []tier.Record, err error) {
		c.Progress = end
		last := o.last.Load()
		if current = last != nil && *last == *c && isListed(c, claims); !current {
			holds, err = o.holds(c.History)
		}
		return nil, err
	})
	if err != nil || current {
		return c, err
	}
	if err := c.Put(ctx, m.bucket, holds); err != nil {
		return nil, err
	}
	return c, o.takeOver(ctx, c, claims)
}

// holds returns what the store needs of other histories than its own.
func (o *claimant) holds(own tier.ID) ([]tier.Hold, error) {
	holds, err := o.m.o.Table.Holds()
	return slices.DeleteFunc(holds, func(h tier.Hold) bool { return h.History == own }), err
}

// cover renews the claim unless it is newer than all segments of a partition. Then no copy of the bucket from
// before their upload passes for the bucket.
func (o *claimant) cover(ctx context.Context, k tier.Key) error {
	recorded, err := o.m.o.Table.RecordedAt(k)
	if c := o.valid.Load(); err != nil || (c != nil && c.Progress > recorded) {
		return err
	}
	_, err = o.renewed(ctx)
	return err
}

// MarkStopped shows in the claim that a single store has stopped, so that deleting it needs no confirmation. Call it
// after WriteLastPoint. The leader of a cluster cannot know whether the other nodes continue.
func (m *Manager) MarkStopped(ctx context.Context) error {
	o := &m.owner
	if m.o.Cluster != nil {
		return nil
	}
	if err := o.mu.Lock(ctx); err != nil {
		return err
	}
	defer o.mu.Unlock()
	c := o.last.Load()
	if c == nil {
		return errClaimLost
	}
	if err := o.fence(ctx, c, false); err != nil {
		return err
	}
	holds, err := o.holds(c.History)
	if err != nil {
		return err
	}
	return c.Put(ctx, m.bucket, append(holds, tier.Hold{Stopped: true}))
}

// deleteOld deletes the claims that c replaces, and counts the other histories.
func (o *claimant) deleteOld(ctx context.Context, c *tier.Claim, claims []tier.Claim) error {
	// The claims that the listing has left out go first. The store may no longer know their tokens.
	if own := ofHistory(claims, c.History); len(own) >= tier.ClaimsListed {
		if err := tier.DeleteClaims(ctx, o.m.bucket, c.History, own[0].Progress); err != nil {
			return err
		}
	}
	others := map[tier.ID]bool{}
	var errs []error
	for _, old := range claims {
		switch {
		case old.Name() == c.Name():
		case old.History == c.History || o.isMine(old.Token):
			errs = append(errs, o.m.bucket.Delete(ctx, old.Name()))
		default:
			others[old.History] = true
		}
	}
	o.others.Store(int64(len(others)))
	return errors.Join(errs...)
}

// identity returns the identity of the store, which is zero before its first claim, and its record.
func (m *Manager) identity() (id tier.Identity, recorded tier.Owner, err error) {
	if recorded, err = m.o.Table.Owner(); err != nil {
		return id, recorded, err
	}
	text := m.o.Store.StoredProperty(tier.Property)
	if text == "" { // a repair may have rebuilt the manifest
		return recorded.Identity, recorded, nil
	}
	if id, err = tier.ParseIdentity(text); err != nil {
		err = fmt.Errorf("read the property %s: %w", tier.Property, err)
	}
	return id, recorded, err
}

// record makes the identity and a token of this opening durable, and forks if that is necessary.
func (o *claimant) record(ctx context.Context, claims []tier.Claim, stamp bool) (tier.Owner, error) {
	m := o.m
	id, was, err := m.identity()
	if err == nil && id == (tier.Identity{}) {
		id, err = tier.Identity{Family: tier.NewID(), History: tier.NewID()}, probe(ctx, m.bucket)
	}
	if err == nil {
		err = o.prepare(ctx, id)
	}
	if err != nil {
		return was, err
	}
	here := standing{cluster: m.o.Cluster != nil, behind: m.o.Store.StoredProperty(datadir.BehindProperty)}
	if here.end, err = m.o.Table.Settle(ctx); err != nil {
		return was, ofStore(err)
	}
	if here.place, err = o.place(); err != nil {
		return was, ofStore(err)
	}
	next := inHistory(was, id)
	if reason := here.forks(&next, ofHistory(claims, id.History)); reason != nil {
		if id, err = m.fork(ctx, id, reason); err != nil {
			return was, err
		}
		next = inHistory(next, id)
	}
	// An earlier token must not come back after another leader, because a snapshot from before that leader knows it.
	mine := o.tokens()
	isLast := len(mine) > 0 && lastOf(next.Tokens) == lastOf(mine)
	if isLast && !stamp {
		return next, nil
	}
	token := newToken(m.bucket)
	next.Tokens = append(o.worthKeeping(next.Tokens, claims), token)
	next.Place, next.Cluster = here.place, here.cluster
	if err := m.state.write(ctx, next.Record()); err != nil {
		return was, err
	}
	o.mine.Store(new(append(slices.Clone(mine[max(len(mine)-tier.ClaimsListed, 0):]), token)))
	return next, nil
}

// A put may arrive late, also that of a former leader. So the last tokens of this opening and of the earlier ones stay
// known without a claim.
const (
	ownTokensKept     = 7
	earlierTokensKept = 32
)

// worthKeeping returns those tokens that a claim has, or may still get.
func (o *claimant) worthKeeping(tokens []tier.ID, claims []tier.Claim) (kept []tier.ID) {
	left := map[bool]int{true: ownTokensKept, false: earlierTokensKept}
	for _, token := range slices.Backward(tokens) {
		own := o.isMine(token)
		left[own]--
		if left[own] >= 0 || slices.ContainsFunc(claims, func(c tier.Claim) bool { return c.Token == token }) {
			kept = append(kept, token)
		}
	}
	slices.Reverse(kept)
	return kept
}

// Enroll prepares a single store that is about to found a cluster. The nodes have other directories, so
// only now can the store notice that it is a copy.
func (m *Manager) Enroll(ctx context.Context) error {
	id, recorded, err := m.identity()
	if err != nil || recorded.History == 0 || recorded.Identity != id {
		return err
	}
	var here standing
	if here.place, err = m.owner.place(); err != nil {
		return err
	}
	if reason := here.moved(&recorded); reason != nil {
		_, err = m.fork(ctx, id, reason)
	}
	return err
}

// stateSegmentBytes is the size of the segments of the state topic.
const stateSegmentBytes = 4 << 20

// prepare gives the store its identity and the state topic, unless it has them.
func (o *claimant) prepare(ctx context.Context, id tier.Identity) error {
	c := o.m.o.Store
	if c.StoredProperty(tier.Property) == "" {
		if err := c.SetProperty(ctx, tier.Property, id.String()); err != nil {
			return err
		}
	}
	if c.Total(storage.TierState) > 0 {
		return nil
	}
	return c.CreateTopic(ctx, storage.TierState, StateConfig)
}

// StateConfig is the configuration of the state topic.
var StateConfig = catalog.TopicConfig{Cleanup: catalog.CleanupCompact, SegmentBytes: stateSegmentBytes}

// place returns the value for tier.Owner.Place.
func (o *claimant) place() (uint64, error) {
	if o.m.o.Cluster != nil {
		return 0, nil
	}
	info, err := o.m.o.FS.Stat(filepath.Join(o.m.o.Dir, tier.StatePartition.String()))
	if err != nil {
		return 0, err
	}
	return vfs.IdentityOf(info).Inode(), nil
}

// probe checks that the bucket allows all kinds of requests, before the store commits itself to it.
func probe(ctx context.Context, b bucket.Bucket) error {
	const name = "oncelog-probe" // always the same, so that failed attempts leave one object at most
	err := b.Put(ctx, name, bytes.NewReader([]byte(name)), int64(len(name)))
	if err == nil {
		_, _, err = b.Get(ctx, name, 0, nil)
		err = errors.Join(err, b.Delete(ctx, name))
	}
	if err != nil {
		return fmt.Errorf("put, get and delete an object in %v: %w", b, err)
	}
	return nil
}
