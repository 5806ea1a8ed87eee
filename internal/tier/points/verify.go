package points

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log/bucket"
)

// Verifier downloads and checks the objects of a bucket. It changes nothing there. Its methods return
// only the errors that keep it from checking; damage goes to Found. It is not safe for concurrent use.
type Verifier struct {
	Bucket bucket.Bucket
	// Found is called for each damaged object, and Read with the size of what was checked. No two
	// calls overlap.
	Found func(Damage)
	Read  func(bytes int64)

	Points, Packs, Segments int // that were checked
	Bytes                   int64

	mu       sync.Mutex      // guards the counts and the callbacks while workers run
	segments map[string]bool // names of those that were checked
}

// Damage is an object that is missing or has changed.
type Damage struct {
	Partition topic.Partition // of a tiered segment; otherwise zero
	Offset    int64           // its first; otherwise -1
	Object    string
	Err       error
}

// Stored is a partition that may have tiered segments.
type Stored struct {
	topic.Partition
	Key               tier.Key
	Start, LocalStart int64
}

// Store checks the points of a store, and the tiered segments of its newest point that can be read.
func (v *Verifier) Store(ctx context.Context, s Store) error {
	uses, extents, sizes := newSweeper(0, nil, nil), map[string]map[extent]bool{}, map[string]int64{}
	var newest *point
	for _, n := range s.Points {
		p, err := load(ctx, v.Bucket, n)
		switch {
		case errors.Is(err, ErrNoPoint):
			continue
		case errors.Is(err, ErrDamaged):
			v.Found(Damage{Offset: -1, Object: n.object(), Err: fmt.Errorf("point %s: %w", n.ID(), err)})
		case err != nil:
			return err
		default:
			uses.note(n, p)
			maps.Copy(sizes, p.Packs)
			for e := range p.extents {
				if extents[e.Pack] == nil {
					extents[e.Pack] = map[extent]bool{}
				}
				extents[e.Pack][e] = true
			}
			newest = p
		}
		v.Points++
	}
	names, packReaders := slices.Sorted(maps.Keys(extents)), make([]packReader, readersDefault)
	err := object.InParallel(ctx, len(names), readersDefault, func(ctx context.Context, worker, i int) error {
		r, name := &packReaders[worker], names[i]
		r.bucket, r.history = v.Bucket, s.History
		err := r.read(ctx, sizes[name], slices.Collect(maps.Keys(extents[name])))
		if errors.Is(err, ErrDamaged) {
			err = v.damagedPack(ctx, s.History, name, uses.uses[name], err)
		}
		v.count(&v.Packs, sizes[name])
		return err
	})
	if err != nil || newest == nil {
		return err
	}
	return v.tieredOf(ctx, s.History, newest)
}

// damagedPack reports a pack, unless its points have expired during the check.
func (v *Verifier) damagedPack(ctx context.Context, history tier.ID, name string, used span, cause error) error {
	names, err := list(ctx, v.Bucket, history)
	names = slices.DeleteFunc(names, func(n Name) bool { return n.Sequence < used.first || n.Sequence > used.last })
	if len(names) > 0 {
		which := "point " + names[0].ID()
		if len(names) > 1 {
			which = fmt.Sprintf("points %s to %s", names[0].ID(), names[len(names)-1].ID())
		}
		v.report(Damage{Offset: -1, Object: tier.PacksPrefix(history) + name, Err: fmt.Errorf("%s: %w", which, cause)})
	}
	return err
}

// isTiered reports whether a partition of a point uses the bucket. A manifest that was rebuilt does not show that.
func (p *point) isTiered(part *partition) bool {
	return part.TieredBytes > 0 || p.manifest.StoredPartition(part.name()).Topic.Tiered
}

// tieredOf reads the state topic of a point into memory, and checks the segments that it names.
func (v *Verifier) tieredOf(ctx context.Context, history tier.ID, p *point) error {
	var stored []Stored
	state := p.tierState()
	for _, part := range p.Partitions {
		if p.isTiered(part) {
			stored = append(stored, Stored{Partition: part.name(), Key: p.keyOf(part), Start: part.Start, LocalStart: part.Segments[0].Base})
		}
	}
	if state == nil || len(stored) == 0 {
		return nil
	}
	return withTable(ctx, v.Bucket, history, p, func(t *tier.Table) error { return v.Tiered(ctx, t, stored) })
}

// Tiered checks the tiered segments of some partitions that were not checked yet, and that they
// have all offsets before the local segments.
func (v *Verifier) Tiered(ctx context.Context, table *tier.Table, partitions []Stored) error {
	type job struct {
		topic.Partition
		object.Info
	}
	var jobs []job
	if v.segments == nil {
		v.segments = map[string]bool{}
	}
	for _, p := range partitions {
		segments, err := table.Segments(p.Key)
		if err != nil {
			return err
		}
		covered := p.Start
		for _, s := range segments {
			if s.Base <= covered {
				covered = max(covered, s.Next)
			}
			if s.Next > p.Start && !v.segments[s.Name] {
				jobs, v.segments[s.Name] = append(jobs, job{p.Partition, s.Info}), true
			}
		}
		if covered < p.LocalStart {
			v.Found(Damage{Partition: p.Partition, Offset: covered,
				Err: fmt.Errorf("no segment has the offsets from %d to %d, neither here nor in the bucket", covered, p.LocalStart-1)})
		}
	}
	return object.InParallel(ctx, len(jobs), readersDefault, func(ctx context.Context, _, i int) error {
		j := jobs[i]
		err := object.Reread(object.ErrDamaged, func() error { return object.Verify(ctx, v.Bucket, j.Info, true) })
		if v.count(&v.Segments, j.Size); errors.Is(err, object.ErrDamaged) {
			v.report(Damage{Partition: j.Partition, Offset: j.Base, Object: j.Name, Err: err})
			return nil
		}
		return err
	})
}

func (v *Verifier) report(d Damage) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.Found(d)
}

func (v *Verifier) count(objects *int, bytes int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	*objects++
	v.Bytes += bytes
	v.Read(bytes)
}
