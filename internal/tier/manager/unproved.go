package manager

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/tier"
)

// This file protects a node from a leader that does not ask for the proof of proof.go, as in release 0.5.0 and before.
//
// Such a leader uploads to an empty mount point or an old copy, puts its claim there, and releases the segments.
// That bucket then passes admit. So a node looks for older objects itself, before it removes a segment that such a
// leader has released, and before it claims the bucket as the next leader.
//
// Removing nothing under such a leader would be safer, but a long upgrade would then fill the disks. A wrong bucket
// still passes if it has all segments that the node has removed, because the leader uploads the others again and puts
// a current claim.

// checkUnproved returns ErrOwner if the last claim of a cluster was put without the proof, and the bucket lacks what
// this node has relied on before.
func (m *Manager) checkUnproved(ctx context.Context) error {
	if m.o.Cluster == nil || m.o.AcceptIncomplete {
		return nil
	}
	recorded, err := m.o.Table.Owner()
	if err != nil || len(recorded.Tokens) == 0 {
		return err
	}
	// Only the releases with the proof put the address into their tokens.
	if !hasAddress(recorded.Tokens[len(recorded.Tokens)-1], m.bucket) {
		if err := m.requireFollowed(ctx, recorded.History); err != nil {
			return err
		}
		if err := m.requireLastRemoved(ctx); err != nil {
			return err
		}
	}
	m.followed.Store(uint64(recorded.History))
	return nil
}

// requireFollowed returns ErrOwner if the cluster has left a history of which the bucket has neither a claim nor a
// restore point. A leader without the proof begins a new history when it finds the bucket empty.
func (m *Manager) requireFollowed(ctx context.Context, now tier.ID) error {
	before := tier.ID(m.followed.Load())
	if before == 0 || before == now {
		return nil
	}
	claims, err := tier.Claims(ctx, m.bucket)
	if err != nil || len(ofHistory(claims, before)) > 0 {
		return err
	}
	return m.require(ctx, tier.PointsPrefix(before), fmt.Sprintf("is not mounted, or was emptied: it has lost the claim of the store %v", before))
}

// requireLastRemoved returns ErrOwner unless the bucket has the newest of the segments that have left this disk. That
// one is the first to be absent from an old copy, and the last that a lifecycle rule deletes.
func (m *Manager) requireLastRemoved(ctx context.Context) error {
	var last tier.Entry
	for _, p := range m.partitions() {
		local := owner.Inside(p.log).LocalStart()
		if local <= p.log.Frontiers().LogStart {
			continue
		}
		e, found, err := m.o.Table.Entry(p.key, local-1)
		if err != nil {
			return err
		}
		if found && e.Base < local && e.Uploaded >= last.Uploaded {
			last = e
		}
	}
	if last.Name == (tier.Name{}) {
		return nil
	}
	return m.require(ctx, last.Name.String(), fmt.Sprintf("is not mounted, was emptied, or is an old copy: it has lost the segment %v", last.Name))
}
