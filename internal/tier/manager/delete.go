package manager

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/object"
)

// deleter deletes retired segments. Nothing else deletes a segment that may have had a record. Every deletion has
// the same order: decide by the state of this store, then read the claims of the others, then make sure that this
// store is still the owner.
type deleter struct {
	m        *Manager
	setbacks setbacks
	refusals map[tier.Name]int // how often the deletion of a segment has failed
}

// deleteCount is how many segments are deleted after one look at the claims.
const deleteCount = 1000

// others returns what the other stores need, if this one may delete.
func (m *Manager) others(ctx context.Context, s tier.Session) (*tier.Others, error) {
	owner, err := m.o.Table.Owner()
	if err != nil {
		return nil, err
	}
	var others *tier.Others
	err = m.owner.prove(func() ([]tier.Claim, error) { // in a wrong bucket no other store needs anything
		if others, err = tier.ReadOthers(ctx, s.Bucket, s.History, owner.Ancestors...); err != nil {
			return nil, err
		}
		return others.Claims, nil
	})
	if err != nil {
		return nil, err
	}
	return others, s.Fence(ctx)
}

// due returns the retired segments whose delay is over. It begins the delay again for those with a stray time.
func (d *deleter) due(ctx context.Context) ([]tier.Entry, error) {
	m := d.m
	cutoff := m.o.Clock.Cutoff(m.o.DeleteDelay)
	if cutoff.IsSimple() {
		return m.o.Table.Retired(cutoff.Certain)
	}
	var due []tier.Entry
	err := m.state.update(ctx, func(int64) (renewed []tier.Record, _ error) {
		retired, err := m.o.Table.Retired(math.MaxInt64)
		for _, e := range retired {
			if cutoff.IsOld(e.Retired) {
				due = append(due, e)
			} else if cutoff.IsStray(e.Retired) && len(renewed) < retireCount {
				e.Retired = m.now()
				renewed = append(renewed, e.Record())
			}
		}
		return renewed, err
	})
	return due, err
}

// run deletes the retired segments that no restore point needs, once the delay is over.
func (d *deleter) run(ctx context.Context, all bool) error {
	m := d.m
	due, err := d.due(ctx)
	if err != nil || len(due) == 0 {
		return err
	}
	s, err := m.owner.session(ctx)
	if err != nil {
		return err
	}
	if _, err := m.o.Table.Settle(ctx); err != nil {
		return err
	}
	if due, err = m.withoutPointNeeds(ctx, s, due); err != nil {
		return err
	}
	pass, waiting := m.newPass(d.setbacks, all), map[tier.Key]bool{}
	due = slices.DeleteFunc(due, func(e tier.Entry) bool {
		if _, asked := waiting[e.Key]; !asked {
			waiting[e.Key] = pass.waits(e.Key, e.Key)
		}
		return waiting[e.Key]
	})
	// An object that cannot be deleted comes last, so that it does not keep those of its partition either.
	slices.SortStableFunc(due, func(a, b tier.Entry) int {
		return cmp.Or(pass.compare(a.Key, b.Key), cmp.Compare(d.refusals[a.Name], d.refusals[b.Name]))
	})
	for entries := range slices.Chunk(due, deleteCount) {
		if err := d.deleteSome(ctx, s, pass, entries); err != nil {
			return err
		}
	}
	return pass.errs.result()
}

// deleteSome deletes segments and their records. It leaves out the partitions in which a deletion has failed.
func (d *deleter) deleteSome(ctx context.Context, s tier.Session, pass *pass, entries []tier.Entry) error {
	m := d.m
	others, err := m.others(ctx, s)
	var records []tier.Record
	for i := 0; i < len(entries) && err == nil; i++ {
		n := entries[i].Name
		if pass.failed[n.Key] {
			continue
		}
		// A segment that another store needs loses its record too. It is an orphan when that store is done.
		if !others.Need(n) {
			refusal := object.Delete(ctx, s.Bucket, n.String())
			if err = pass.add(n.Key, n.Key, ofRequest(refusal)); refusal != nil {
				d.refusals[n]++
				continue
			}
			m.deleted.Add(2)
		}
		delete(d.refusals, n)
		records = append(records, tier.Deleted(n))
	}
	if len(records) == 0 {
		return err
	}
	if fenced := s.Fence(ctx); fenced != nil { // a wrong bucket accepts every deletion
		return errors.Join(err, fenced)
	}
	return errors.Join(err, m.state.write(ctx, records...))
}
