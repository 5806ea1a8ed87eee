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
	Successor    = "successor"    // other stores have points too
	Unregistered = "unregistered" // the bucket has not taken the claim of the restored store
)

// inventory compares points with the listing of their bucket. The points must be listed before, so that
// the listing has all objects that a running store has uploaded for them. It keeps only the objects that
// these points name, because a replica of the bucket may have all that were ever put.
type inventory struct {
	bucket bucket.Bucket
	sizes  map[string]int64 // by the name of the object; 0: it is missing
}

func newInventory(b bucket.Bucket) *inventory {
	return &inventory{bucket: b, sizes: map[string]int64{}}
}

// singleLookups is how many objects are listed one by one. A point names few objects that the next one does not.
const singleLookups = 32

// lookUp adds the sizes of those of some objects that begin with a prefix, unless they are known.
func (v *inventory) lookUp(ctx context.Context, prefix string, objects []string) error {
	var prefixes []string
	for _, name := range objects {
		if _, known := v.sizes[name]; !known && strings.HasPrefix(name, prefix) {
			v.sizes[name] = 0
			prefixes = append(prefixes, name)
		}
	}
	allAreNew := len(prefixes) > 0 && len(prefixes) == len(objects)
	if allAreNew || len(prefixes) > singleLookups {
		prefixes = []string{prefix}
	}
	for _, prefix := range prefixes {
		err := bucket.Walk(ctx, v.bucket, prefix, func(o bucket.Object) error {
			if _, wanted := v.sizes[o.Name]; wanted {
				v.sizes[o.Name] = o.Size
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("list the objects of the restore point: %w", err)
		}
	}
	return nil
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
	if err := v.comparePacks(ctx, c); err != nil {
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
func (v *inventory) comparePacks(ctx context.Context, c *candidate) (err error) {
	p, prefix := c.point, tier.PacksPrefix(c.name.History)
	var objects []string
	for _, pack := range slices.Sorted(maps.Keys(p.Packs)) {
		objects = append(objects, prefix+pack)
	}
	if err := v.lookUp(ctx, prefix, objects); err != nil {
		return err
	}
	for _, name := range objects {
		if problem := sizeProblem(v.sizes[name], p.Packs[name[len(prefix):]]); problem != "" {
			err = fmt.Errorf("%w: %s %s", errLacksPack, name, problem)
			break
		}
	}
	for _, part := range p.Partitions {
		if err == nil || part.name() == tier.StatePartition { // every point has a table of its own
			continue
		}
		for _, s := range part.Segments {
			for _, r := range s.Runs {
				if r.Next > part.Start && v.sizes[prefix+r.Pack] != p.Packs[r.Pack] {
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

// histories returns those whose segments the point may need, and its own.
func (c *candidate) histories() []tier.ID {
	ids := []tier.ID{c.name.History}
	for _, h := range c.holds {
		if !slices.Contains(ids, h.History) {
			ids = append(ids, h.History)
		}
	}
	return ids
}

// compare looks for the segments of a point's table in the listing.
func (v *inventory) compare(ctx context.Context, c *candidate, t *tier.Table) error {
	live, err := t.All()
	if err != nil {
		return err
	}
	byKey := map[tier.Key][]tier.Entry{}
	var objects []string
	for _, e := range live {
		byKey[e.Key] = append(byKey[e.Key], e)
		objects = append(objects, e.Name.String()+object.DataSuffix, e.Name.String()+object.IndexSuffix)
	}
	for _, history := range c.histories() {
		if err := v.lookUp(ctx, tier.SegmentsPrefix(history), objects); err != nil {
			return err
		}
	}
	for _, part := range c.point.Partitions {
		if c.point.isTiered(part) {
			v.findMissing(c, part, byKey[c.point.keyOf(part)])
		}
	}
	return nil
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
		name := e.Name.String() + object.DataSuffix
		problem := sizeProblem(v.sizes[name], e.Size)
		if problem == "" {
			name = e.Name.String() + object.IndexSuffix
			problem = sizeProblem(v.sizes[name], int64(e.IndexSize))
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

// unknown is some segments of one partition that the table of a point lacks.
type unknown struct {
	key  tier.Key
	kind string
}

// tally counts segments, and keeps the first one and where the last one ends.
type tally struct {
	count int
	first tier.Name
	next  int64
}

func (t tally) with(n tier.Name) tally {
	if t.count == 0 || n.Base < t.first.Base {
		t.first = n
	}
	return tally{t.count + 1, t.first, max(t.next, n.Next)}
}

// countUnknown lists the segments of the original, and counts those with records that the point cannot read.
func (c *candidate) countUnknown(ctx context.Context, b bucket.Bucket, t *tier.Table) (map[unknown]tally, error) {
	partitions, groups := c.point.byKey(), map[unknown]tally{}
	var previous tier.Name // the two objects of a segment follow each other
	visit := func(o bucket.Object) error {
		n, ok := tier.ParseObject(o.Name)
		if !ok || n == previous {
			return nil
		}
		previous = n
		has, err := t.Has(n)
		part, kind := partitions[n.Key], Beyond
		if err == nil && !has && part != nil && n.Next <= part.End {
			kind = Unlisted
			has, err = t.Covers(n.Key, max(n.Base, part.Start), min(n.Next, part.Segments[0].Base))
		}
		// The later segments of an ancestor are not of this store.
		if g := (unknown{n.Key, kind}); !has && (kind == Unlisted || n.History == c.name.History) {
			groups[g] = groups[g].with(n)
		}
		return err
	}
	for _, history := range c.histories() {
		if err := bucket.Walk(ctx, b, tier.SegmentsPrefix(history), visit); err != nil {
			return nil, fmt.Errorf("list the tiered segments: %w", err)
		}
	}
	return groups, nil
}

// findUnknown reports the result of countUnknown, once for each partition and kind.
func (c *candidate) findUnknown(ctx context.Context, b bucket.Bucket) error {
	var groups map[unknown]tally
	err := withTable(ctx, b, c.name.History, c.point, func(t *tier.Table) (err error) {
		groups, err = c.countUnknown(ctx, b, t)
		return err
	})
	if err != nil {
		return err
	}
	partitions := c.point.byKey()
	var found []Finding
	for g, t := range groups {
		f := Finding{Kind: g.kind, Object: t.first.String() + object.DataSuffix,
			Text: fmt.Sprintf("%d segments with the offsets from %d to %d ", t.count, t.first.Base, t.next-1)}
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
