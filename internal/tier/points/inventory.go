package points

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log/bucket"
)

// Finding is something that the user of a restored store must know.
type Finding struct {
	Kind      string
	Partition topic.Partition // zero if it concerns none, or one that the point does not have
	Object    string          // the first that it concerns, or ""
	Text      string
}

// Kinds of findings.
const (
	Skipped      = "skipped"      // a newer point lacks objects
	Missing      = "missing"      // the bucket lacks records that the point expects there
	Beyond       = "beyond"       // the bucket has records that are newer than the point
	Unlisted     = "unlisted"     // the bucket has records that the table of the point lacks
	Unregistered = "unregistered" // the bucket has not taken the claim of the restored store
)

// inventory compares points with the listing of their bucket. The points must be listed before, so that
// the listing has all objects that a running store has uploaded for them.
type inventory struct {
	bucket   bucket.Bucket
	packs    map[string]int64 // sizes by the name of the object
	segments map[tier.Name]segmentSizes
	listed   map[tier.ID]bool // the histories whose segments are known
}

// segmentSizes has the sizes of the two objects of a segment; 0 if one is missing.
type segmentSizes struct{ log, index int64 }

func newInventory(b bucket.Bucket) *inventory {
	return &inventory{bucket: b, packs: map[string]int64{}, segments: map[tier.Name]segmentSizes{}, listed: map[tier.ID]bool{}}
}

// candidate is a point that was compared with the listing.
type candidate struct {
	name     Name
	point    *point
	holds    []tier.Hold
	findings []Finding
	// lacks has the records that the point names, and whose objects are not in the bucket.
	lacks []lack
	// uncopied has those of the segments after which a partition has no other in the bucket. They look like what
	// a mirror has not copied yet, and an earlier point may have their records in packs.
	uncopied []lack
}

// lack is the offsets [from, next) of a partition, which are in an object that is missing.
type lack struct {
	key        tier.Key
	partition  topic.Partition
	from, next int64
	object     string
}

// errLacksPack marks a point with a pack that is missing or has another size.
var errLacksPack = fmt.Errorf("%w", ErrDamaged)

// choose returns the point to restore of some points. That is the newest, unless it lacks objects and an earlier one
// has their records. Going back gives up the later records of all topics, so if the earlier point lacks these records
// too, only the user can decide.
func (v *inventory) choose(ctx context.Context, s *Store, names []Name) (*candidate, error) {
	err := bucket.Walk(ctx, v.bucket, tier.PacksPrefix(s.History), func(o bucket.Object) error {
		v.packs[o.Name] = o.Size
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the packs of the restore points: %w", err)
	}
	earlier, n := names[:len(names)-1], names[len(names)-1]
	newest, problem := v.examine(ctx, n)
	usable := problem == nil
	switch {
	case usable && len(newest.uncopied) == 0:
		return newest, nil
	case usable:
		problem = fmt.Errorf("%w: %s is missing", ErrDamaged, newest.uncopied[0].object)
	case !errors.Is(problem, errLacksPack), len(earlier) == 0: // copying changes no object
		return nil, s.advise(n, problem)
	}
	best, err := v.mostComplete(ctx, s, earlier)
	switch {
	case err != nil:
		return nil, err
	case usable && (best == nil || len(best.uncopied) >= len(newest.uncopied)):
		return newest, nil
	case best == nil:
		return nil, fmt.Errorf("point %s: %w; no earlier point is complete either", n.ID(), problem)
	}
	wanted := newest.lacks
	if usable {
		wanted = newest.uncopied
	}
	if l, found := best.firstAbsent(wanted); found {
		choice := fmt.Sprintf("choose the point %s of %s, and lose all that came later", best.name.ID(), best.name.Time.UTC().Format(time.RFC3339))
		if usable {
			choice = fmt.Sprintf("choose the point %s, which lacks only the missing segments, or %s", n.ID(), choice)
		}
		return nil, fmt.Errorf("point %s: %w, and no complete point has the offsets from %d to %d of %s. If the bucket is a mirror, bring it up to date. Otherwise %s",
			n.ID(), problem, l.from, l.next-1, l.partition, choice)
	}
	best.findings = slices.Insert(best.findings, 0, skipped(n, problem))
	return best, nil
}

func skipped(n Name, why error) Finding {
	return Finding{Kind: Skipped, Text: fmt.Sprintf("point %s: %v", n.ID(), why)}
}

// mostComplete returns the newest of some points that has all its packs, and lacks the fewest of the last tiered
// segments. It returns nil if none has all its packs.
func (v *inventory) mostComplete(ctx context.Context, s *Store, names []Name) (best *candidate, _ error) {
	var passed []Finding
	for _, n := range slices.Backward(names) {
		c, err := v.examine(ctx, n)
		if err != nil && !unreadable(err) {
			return nil, s.advise(n, err)
		}
		if err == nil {
			if best == nil || len(c.uncopied) < len(best.uncopied) {
				best = c
				best.findings = slices.Concat(passed, c.findings)
			}
			if len(c.uncopied) == 0 {
				break
			}
			err = fmt.Errorf("%s is missing", c.uncopied[0].object)
		}
		passed = append(passed, skipped(n, err))
	}
	return best, nil
}

// firstAbsent returns the first of some ranges that a store which is restored from the point cannot read.
func (c *candidate) firstAbsent(wanted []lack) (lack, bool) {
	partitions := c.point.byKey()
	for _, l := range wanted {
		part := partitions[l.key]
		overlaps := func(own lack) bool { return own.key == l.key && own.from < l.next && l.from < own.next }
		if part == nil || part.End < l.next || slices.ContainsFunc(c.lacks, overlaps) {
			return l, true
		}
	}
	return lack{}, false
}

// examine reads a point and its table, and compares them with the listing. With errLacksPack it returns the
// candidate too.
func (v *inventory) examine(ctx context.Context, n Name) (*candidate, error) {
	p, err := load(ctx, v.bucket, n)
	if err != nil {
		return nil, err
	}
	c := &candidate{name: n, point: p}
	if err := v.comparePacks(c); err != nil {
		return c, err
	}
	return c, withTable(ctx, v.bucket, n.History, p, func(t *tier.Table) (err error) {
		if c.holds, err = t.Holds(); err != nil {
			return err
		}
		return v.compare(ctx, c, t)
	})
}

// comparePacks returns errLacksPack for the first pack that is not in the listing, and notes the records in all such packs.
func (v *inventory) comparePacks(c *candidate) (err error) {
	p, prefix := c.point, tier.PacksPrefix(c.name.History)
	for _, pack := range slices.Sorted(maps.Keys(p.Packs)) {
		if problem := sizeProblem(v.packs[prefix+pack], p.Packs[pack]); problem != "" {
			err = fmt.Errorf("%w: %s %s", errLacksPack, prefix+pack, problem)
			break
		}
	}
	for _, part := range p.Partitions {
		if err == nil || part.name() == tier.StatePartition { // every point has a table of its own
			continue
		}
		for _, s := range part.Segments {
			for _, r := range s.Runs {
				if r.Next > part.Start && v.packs[prefix+r.Pack] != p.Packs[r.Pack] {
					c.lacks = append(c.lacks, lack{p.keyOf(part), part.name(), max(r.From, part.Start), r.Next, prefix + r.Pack})
				}
			}
		}
	}
	return err
}

// sizeProblem describes an object whose size in the listing is not the expected one, or returns "".
func sizeProblem(listed, want int64) string {
	switch listed {
	case want:
		return ""
	case 0:
		return "is missing"
	}
	return fmt.Sprintf("has %d bytes, and not %d", listed, want)
}

// listSegments adds the segments of a history, unless that is done.
func (v *inventory) listSegments(ctx context.Context, history tier.ID) error {
	if v.listed[history] {
		return nil
	}
	v.listed[history] = true
	return bucket.Walk(ctx, v.bucket, tier.SegmentsPrefix(history), func(o bucket.Object) error {
		if n, ok := tier.ParseObject(o.Name); ok {
			sizes := v.segments[n]
			if strings.HasSuffix(o.Name, object.IndexSuffix) {
				sizes.index = o.Size
			} else {
				sizes.log = o.Size
			}
			v.segments[n] = sizes
		}
		return nil
	})
}

// compare compares the table of a point with the listing in both directions.
func (v *inventory) compare(ctx context.Context, c *candidate, t *tier.Table) error {
	err := v.listSegments(ctx, c.name.History)
	for i := 0; i < len(c.holds) && err == nil; i++ {
		err = v.listSegments(ctx, c.holds[i].History)
	}
	if err != nil {
		return fmt.Errorf("list the tiered segments: %w", err)
	}
	live, _, err := entriesOf(t)
	if err != nil {
		return err
	}
	byKey := map[tier.Key][]tier.Entry{}
	for _, e := range live {
		byKey[e.Key] = append(byKey[e.Key], e)
	}
	partitions := map[tier.Key]*partition{}
	for _, part := range c.point.Partitions {
		if c.point.isTiered(part) {
			v.findMissing(c, part, byKey[c.point.keyOf(part)])
		}
		partitions[c.point.keyOf(part)] = part
	}
	return v.findUnknown(c, t, partitions)
}

// findMissing reports the records of a partition that the point expects in the bucket in vain.
func (v *inventory) findMissing(c *candidate, part *partition, entries []tier.Entry) {
	covered, local := part.Start, part.Segments[0].Base
	gapUntil := func(offset int64) {
		if offset = min(offset, local); covered < offset {
			c.findings = append(c.findings, Finding{Kind: Missing, Partition: part.name(),
				Text: fmt.Sprintf("the point knows no segment with the offsets from %d to %d", covered, offset-1)})
		}
	}
	var uncopied []lack
	for _, e := range entries {
		if e.Next <= part.Start {
			continue
		}
		gapUntil(e.Base)
		covered = max(covered, e.Next)
		name, problem := e.Name.String()+object.DataSuffix, sizeProblem(v.segments[e.Name].log, e.Size)
		if problem == "" {
			name, problem = e.Name.String()+object.IndexSuffix, sizeProblem(v.segments[e.Name].index, int64(e.IndexSize))
		}
		effect := fmt.Sprintf("the offsets from %d to %d cannot be read until it is put back", e.Base, min(e.Next, local)-1)
		switch {
		case problem == "":
			uncopied = nil
			continue
		case e.Base >= local:
			effect = "the restored store has its records on the disk"
		default:
			l := lack{e.Key, part.name(), max(e.Base, part.Start), min(e.Next, local), name}
			uncopied = append(uncopied, l)
			c.lacks = append(c.lacks, l)
		}
		c.findings = append(c.findings, Finding{Kind: Missing, Partition: part.name(), Object: name, Text: "the object " + problem + "; " + effect})
	}
	gapUntil(local)
	c.uncopied = append(c.uncopied, uncopied...)
}

// findUnknown reports, once for each partition and kind, the segments of the original that have records
// which the point cannot read.
func (v *inventory) findUnknown(c *candidate, t *tier.Table, partitions map[tier.Key]*partition) error {
	type group struct {
		key  tier.Key
		kind string
	}
	groups := map[group][]tier.Name{}
	for n := range v.segments {
		has, err := t.Has(n)
		part, kind := partitions[n.Key], Beyond
		if err == nil && !has && part != nil && n.Next <= part.End {
			kind = Unlisted
			has, err = t.Covers(n.Key, max(n.Base, part.Start), min(n.Next, part.Segments[0].Base))
		}
		if err != nil {
			return err
		}
		// The later segments of an ancestor are not of this store.
		if !has && (kind == Unlisted || n.History == c.name.History) {
			groups[group{n.Key, kind}] = append(groups[group{n.Key, kind}], n)
		}
	}
	var found []Finding
	for g, names := range groups {
		first := slices.MinFunc(names, func(a, b tier.Name) int { return cmp.Or(cmp.Compare(a.Base, b.Base), cmp.Compare(a.Random, b.Random)) })
		last := slices.MaxFunc(names, func(a, b tier.Name) int { return cmp.Compare(a.Next, b.Next) })
		f := Finding{Kind: g.kind, Object: first.String() + object.DataSuffix,
			Text: fmt.Sprintf("%d segments with the offsets from %d to %d ", len(names), first.Base, last.Next-1)}
		switch part := partitions[g.key]; {
		case part == nil:
			f.Text += "are of a partition that the point does not have"
		case g.kind == Beyond:
			f.Partition, f.Text = part.name(), f.Text+fmt.Sprintf("reach beyond the point, which ends before offset %d", part.End)
		default:
			f.Partition, f.Text = part.name(), f.Text+"are not in the list of the point; a repair with the bucket adds them"
		}
		found = append(found, f)
	}
	slices.SortFunc(found, func(a, b Finding) int {
		return cmp.Or(a.Partition.Compare(b.Partition), cmp.Compare(a.Object, b.Object))
	})
	c.findings = append(c.findings, found...)
	return nil
}
