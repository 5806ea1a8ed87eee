package points

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log/bucket"
)

// memory is what a Writer knows of the bucket for one history. An attempt that fails leaves its
// packs here, so the next attempt continues with them.
type memory struct {
	history tier.ID
	// expected is a point that the first listing should have; zero: none is known.
	expected Name
	newest   Name                    // of the last listing or upload; zero: there is none
	base     *point                  // the newest point that could be read; nil: there is none
	earlier  map[tier.Key]*partition // those of base
	current  bool                    // base is newest, has all its packs, and has exactly what is in saved
	// unlisted is set until the points are listed after an upload, which may have gone to a wrong bucket.
	unlisted bool
	sequence int64 // the highest that a point has had
	stamped  int64 // the end of the state topic if only the token of base has followed its cut; otherwise 0
	lost     error // reports a newest point or its packs that have vanished, until Write has returned it

	usable     map[string]int64 // sizes of the packs that the next point may name
	saved      map[tier.Key]*saved
	known      map[*segment.Segment]knownSegment
	unfinished map[tier.Key][]run // of the segments at which attempts have failed
	removed    bool               // records of base may have been removed since
}

func newMemory(history tier.ID, expected Name) *memory {
	return &memory{history: history, expected: expected,
		usable: map[string]int64{}, known: map[*segment.Segment]knownSegment{}, unfinished: map[tier.Key][]run{}}
}

func (m *memory) has(e extent) bool {
	_, usable := m.usable[e.Pack]
	return usable
}

func (m *memory) hasAll(extents iter.Seq[extent]) bool {
	for e := range extents {
		if !m.has(e) {
			return false
		}
	}
	return true
}

// isWhole reports whether the newest point can be read, and has all its packs.
func (m *memory) isWhole() bool {
	return m.base != nil && m.base.Name == m.newest.object() && m.hasAll(m.base.extents)
}

// follow lists the points. If the newest is not the expected one, it continues from the newest that
// can be read. This happens at the start, and after a lost response.
func (m *memory) follow(ctx context.Context, s tier.Session) (names []Name, err error) {
	b := s.Bucket
	if names, err = listOwn(ctx, s, cmp.Or(m.newest, m.expected)); err != nil {
		return nil, err
	}
	m.unlisted = false
	var newest Name
	if len(names) > 0 {
		newest = names[len(names)-1]
	}
	if newest == m.newest {
		return names, nil
	}
	m.current = false
	m.sequence = max(m.sequence, newest.Sequence)
	if newest.Sequence < m.newest.Sequence {
		m.lost = fmt.Errorf("%v had lost the newest restore point, %s, and has got a new one; make sure that it is not an old copy of the bucket", b, m.newest.ID())
	}
	for _, n := range slices.Backward(names) {
		p, err := load(ctx, b, n)
		if err == nil {
			m.setBase(p)
			maps.Copy(m.usable, p.Packs)
			break
		}
		if !unreadable(err) {
			return nil, err
		}
	}
	if _, err := m.listPacks(ctx, s); err != nil {
		return nil, err
	}
	m.newest = newest
	return names, nil
}

// unreadable reports whether an error of load concerns the point, and not the bucket.
func unreadable(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, ErrNoPoint) || errors.Is(err, wal.ErrNewerFormat)
}

// listPacks returns the names of the packs in the bucket. What is missing there, or has another size,
// is no longer usable, and so the next point uploads it again.
func (m *memory) listPacks(ctx context.Context, s tier.Session) ([]string, error) {
	names, intact, err := m.findPacks(ctx, s.Bucket)
	if err == nil && m.countLost(intact) > 0 { // a disk that is not mounted lists none
		if err = s.Fence(ctx); err == nil {
			names, intact, err = m.findPacks(ctx, s.Bucket)
		}
	}
	if err != nil {
		return nil, err
	}
	if lost := m.countLost(intact); lost > 0 && m.lost == nil {
		m.lost = fmt.Errorf("%v had lost %d of the packs that its restore points need. A new point is complete, but earlier ones may be damaged; "+
			"make sure that no lifecycle rule deletes objects, and run 'oncelog verify --tier'", s.Bucket, lost)
	}
	m.current = m.current && len(intact) == len(m.usable)
	m.usable = intact
	return names, nil
}

// findPacks returns the names of the packs in the bucket, and the usable ones that have their size there.
func (m *memory) findPacks(ctx context.Context, b bucket.Bucket) (names []string, intact map[string]int64, err error) {
	prefix := tier.PacksPrefix(m.history)
	intact = make(map[string]int64, len(m.usable))
	err = bucket.Walk(ctx, b, prefix, func(o bucket.Object) error {
		name := o.Name[len(prefix):]
		if size, usable := m.usable[name]; usable && size == o.Size {
			intact[name] = size
		}
		names = append(names, name)
		return nil
	})
	return names, intact, err
}

// countLost returns how many usable packs of the base are not intact.
func (m *memory) countLost(intact map[string]int64) (lost int) {
	for name := range m.usable {
		if intact[name] == 0 && m.base != nil && m.base.Packs[name] != 0 {
			lost++
		}
	}
	return lost
}

func (m *memory) setBase(p *point) {
	m.base, m.earlier = p, p.byKey()
}

// checkNewPacks returns an error unless the bucket lists the packs of a point that its base does not have. They
// were read back, but perhaps from a bucket that has stood in for the right one.
func (m *memory) checkNewPacks(ctx context.Context, b bucket.Bucket, p *point) error {
	unseen := maps.Clone(p.Packs)
	if m.base != nil {
		maps.DeleteFunc(unseen, func(name string, _ int64) bool { return m.base.Packs[name] != 0 })
	}
	if len(unseen) == 0 {
		return nil
	}
	names := slices.Sorted(maps.Keys(unseen))
	common := names[0]
	for !strings.HasPrefix(names[len(names)-1], common) {
		common = common[:len(common)-1]
	}
	prefix := tier.PacksPrefix(m.history)
	err := bucket.Walk(ctx, b, prefix+common, func(o bucket.Object) error {
		delete(unseen, o.Name[len(prefix):])
		return nil
	})
	if err != nil || len(unseen) == 0 {
		return err
	}
	for name := range unseen {
		delete(m.usable, name)
	}
	return fmt.Errorf("%v lacks %d packs that were just uploaded; its disk may not have been mounted", b, len(unseen))
}

// published makes a new point the base, and forgets all that it does not have.
func (m *memory) published(n Name, p *point, partitions map[tier.Key]*saved) {
	m.setBase(p)
	m.newest, m.current, m.removed, m.saved, m.usable = n, true, false, partitions, maps.Clone(p.Packs)
	m.sequence = n.Sequence
	m.unlisted = true
	known := make(map[*segment.Segment]knownSegment, len(m.known))
	for _, s := range partitions {
		for _, in := range s.segments {
			known[in] = m.known[in]
		}
	}
	m.known = known
	clear(m.unfinished)
}

// prune forgets the packs of failed attempts that the next one cannot use, so that they are deleted
// even if no attempt succeeds. sources are the partitions of the last cut.
func (m *memory) prune(sources []source) {
	known, needed := map[*segment.Segment]knownSegment{}, map[string]bool{}
	for _, src := range sources {
		segments, _ := src.Files.Segments(owner.Inside(src.Log).LocalStart()) // after an error its segments are compared again
		for _, in := range segments {
			if k, found := m.known[in]; found {
				known[in] = k
				for e := range k.extents {
					needed[e.Pack] = true
				}
			}
		}
		for _, r := range m.unfinished[src.key] {
			needed[r.Pack] = true
		}
	}
	m.known = known
	maps.DeleteFunc(m.usable, func(name string, _ int64) bool { return !needed[name] && (m.base == nil || m.base.Packs[name] == 0) })
}

// files returns the indexes and other small files in usable packs.
func (m *memory) files() map[content]extent {
	files := map[content]extent{}
	add := func(extents ...extent) {
		for _, e := range extents {
			if m.has(e) {
				files[e.content] = e
			}
		}
	}
	for _, p := range m.earlier {
		add(p.Epochs, p.Snapshot)
		for _, s := range p.Segments {
			add(s.Offsets, s.Times, s.Txns)
		}
	}
	return files
}
