package manager

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
)

// standing is what a store knows about itself apart from its record.
type standing struct {
	end     int64  // of the state topic
	place   uint64 // see tier.Owner
	behind  string // the value of datadir.BehindProperty
	cluster bool
}

// forks returns why a store must leave its history to another store, or nil. claims are those of that history.
// A needless fork costs space in the bucket, and a missed one lets a store delete what another one needs.
func (s standing) forks(o *tier.Owner, claims []tier.Claim) error {
	if s.behind == o.Identity.String() || s.behind == datadir.AnyHistory {
		return fmt.Errorf("%w: it has given up records, as a repair does", tier.ErrBehind)
	}
	isLater := func(c tier.Claim) bool { return !slices.Contains(o.Tokens, c.Token) || c.Progress > s.end }
	hasLater := slices.ContainsFunc(claims, isLater)
	moved := s.moved(o)
	switch {
	case hasLater && moved != nil:
		return fmt.Errorf("%w: %w, and the original has used the bucket since", tier.ErrBehind, moved)
	case hasLater:
		return fmt.Errorf("%w: its disk was set back, or a copy of it has used the bucket", tier.ErrBehind)
	case o.Claimed && len(claims) == 0:
		return fmt.Errorf("the claim of the history %v is gone from the bucket", o.History)
	}
	return moved
}

// moved is the part of forks that needs no claims.
func (s standing) moved(o *tier.Owner) error {
	switch {
	case o.Cluster && !s.cluster:
		return errors.New("the store was detached from its cluster")
	case o.Place != 0 && s.place != 0 && o.Place != s.place:
		return errors.New("the data directory was copied, or moved to another file system")
	}
	return nil
}

// fork gives the store a new history. It expires no restore points of the old one. The event never advises deleting
// that history, because this store may be a copy whose original still runs, whatever the reason is.
func (m *Manager) fork(ctx context.Context, id tier.Identity, reason error) (tier.Identity, error) {
	m.owner.valid.Store(nil)
	if errors.Is(reason, tier.ErrBehind) {
		if err := m.o.Store.SetProperty(ctx, datadir.BehindProperty, id.String()); err != nil {
			return id, err
		}
		reason = m.withNewestPoint(ctx, id.History, reason)
	}
	id.History = tier.NewID()
	err := m.o.Store.SetProperty(ctx, tier.Property, id.String())
	if err == nil {
		m.o.Store.Report(storage.Event{Kind: storage.EventTierForked, File: id.History.String(), Err: reason})
	}
	return id, err
}

// withNewestPoint adds to the reason of a fork where the records are that the store may lack.
func (m *Manager) withNewestPoint(ctx context.Context, history tier.ID, reason error) error {
	points := m.points.Load()
	if points == nil {
		return reason
	}
	newest := (*points).Newest(ctx, m.bucket, history)
	if newest == "" {
		return reason
	}
	return fmt.Errorf("%w. This store leaves the restore points of %v, up to %s, in the bucket. "+
		"If you miss records, restore one of them into another directory", reason, history, newest)
}

// leave forks unless the store has left a history already. Its claim there stays, and keeps what the points need.
func (o *claimant) leave(ctx context.Context, history tier.ID, reason error) error {
	if err := o.mu.Lock(ctx); err != nil {
		return err
	}
	defer o.mu.Unlock()
	id, _, err := o.m.identity()
	if err != nil || id.History != history {
		return err
	}
	o.mine.Store(nil)
	_, err = o.m.fork(ctx, id, reason)
	return err
}

// inHistory returns the record of a store for an identity, which may be that of a new history. A new history knows
// the token 0, which a restore gives to its first claim.
func inHistory(o tier.Owner, id tier.Identity) tier.Owner {
	if o.Identity == id {
		return o
	}
	next := tier.Owner{Identity: id, Tokens: []tier.ID{0}, Ancestors: o.Ancestors}
	if o.Family == id.Family {
		next.Ancestors = append(slices.Clip(next.Ancestors[max(len(o.Ancestors)-ancestorsMax, 0):]), o.History)
	}
	return next
}

// ancestorsMax limits the size of the record. Only the search for orphans needs the ancestors.
const ancestorsMax = 100
