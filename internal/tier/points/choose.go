package points

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log/bucket"
)

// ErrAmbiguous reports that a bucket has the points of several stores, and none of them continues all others.
var ErrAmbiguous = errors.New("several stores have restore points here")

// Store is a store that has a claim or a restore point in a bucket.
type Store struct {
	History tier.ID
	Points  []Name // oldest first
	Omitted int    // how many older points it has
	// Active is the last time at which it has written to the bucket. It is zero for a restored copy that
	// was never started.
	Active time.Time

	claimed bool
}

// pointsListed limits the points of a store in a listing. A replica of the bucket that gets no deletions has
// every point that was ever written.
const pointsListed = 100_000

// Stores returns the stores of a bucket, or the one with a history if that text is not empty. It lists
// all their objects, because a mirror of a bucket may lack the claim of a store.
func Stores(ctx context.Context, b bucket.Bucket, history string) ([]Store, error) {
	return listStores(ctx, b, history, "")
}

// listStores is Stores, but ends the points of a store at the one with an id, however old that is.
func listStores(ctx context.Context, b bucket.Bucket, history, last string) (stores []Store, err error) {
	found := map[tier.ID]*Store{}
	wrote := func(id tier.ID, at time.Time) *Store {
		if found[id] == nil {
			found[id] = &Store{History: id}
		}
		if at.After(found[id].Active) {
			found[id].Active = at
		}
		return found[id]
	}
	claims, err := tier.Claims(ctx, b)
	if err != nil {
		return nil, err
	}
	for _, c := range claims {
		if c.Token == 0 { // a restore has put it, and not the store
			c.Modified = time.Time{}
		}
		wrote(c.History, c.Modified).claimed = true
	}
	err = bucket.Walk(ctx, b, history, func(o bucket.Object) error {
		if id, ok := tier.HistoryOf(o.Name); ok {
			s := wrote(id, o.Modified)
			if n, ok := parseName(id, o.Name); ok && (len(s.Points) == 0 || s.newest().ID() != last) {
				s.add(n)
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the restore points: %w", err)
	}
	for _, id := range slices.Sorted(maps.Keys(found)) {
		if s := found[id]; (s.claimed || len(s.Points) > 0) && (history == "" || history == id.String()) {
			sortNames(s.Points)
			stores = append(stores, *s)
		}
	}
	if history != "" && len(stores) == 0 {
		return nil, fmt.Errorf("%w: %v has no store %.40q; list the points to see its stores", ErrNoPoint, b, history)
	}
	return stores, nil
}

// add adds a point that follows the others.
func (s *Store) add(n Name) {
	if len(s.Points) == pointsListed {
		s.Points = s.Points[1:]
		s.Omitted++
	}
	s.Points = append(s.Points, n)
}

func (s *Store) newest() Name { return s.Points[len(s.Points)-1] }

// choose returns the store to restore, and the points that may be tried, oldest first: the one with an
// id, or all if the id is empty.
func choose(ctx context.Context, b bucket.Bucket, stores []Store, id string) (*Store, []Name, error) {
	stores = slices.DeleteFunc(slices.Clone(stores), func(s Store) bool { return len(s.Points) == 0 })
	switch {
	case len(stores) == 0:
		return nil, nil, fmt.Errorf("%w in %v: use the address, with its prefix, that the store was started with", ErrNoPoint, b)
	case id == "" && len(stores) == 1:
		return &stores[0], stores[0].Points, nil
	case id == "":
		if s, err := successor(ctx, b, stores); err != nil {
			return nil, nil, err
		} else if s != nil {
			return s, s.Points, nil
		}
		var texts []string
		for _, s := range stores {
			texts = append(texts, fmt.Sprintf("%s (newest point at %s)", s.History, s.newest().Time.UTC().Format(time.RFC3339)))
		}
		return nil, nil, fmt.Errorf("%w: choose one of %s", ErrAmbiguous, strings.Join(texts, ", "))
	}
	for _, s := range stores {
		if i := slices.IndexFunc(s.Points, func(n Name) bool { return n.ID() == id }); i >= 0 {
			return &s, s.Points[i : i+1], nil
		}
	}
	return nil, nil, fmt.Errorf("%w %.40q in %v: list the points to see their ids", ErrNoPoint, id, b)
}

// successor returns the store that continues all others, or nil. Nothing in a bucket distinguishes a successor from
// a trial copy beside an idle original. So a store counts only if choosing it loses nothing: it began with all that the
// newest points of the others have, and has deleted none of that.
func successor(ctx context.Context, b bucket.Bucket, stores []Store) (*Store, error) {
	newest := make([]*point, len(stores))
	for i := range stores {
		var err error
		newest[i], err = load(ctx, b, stores[i].newest())
		if unreadable(err) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
	}
	for i, p := range newest {
		if !slices.ContainsFunc(newest, func(other *point) bool { return other != p && !p.continues(other) }) {
			return &stores[i], nil
		}
	}
	return nil, nil
}

// continues reports whether a point follows one of another history, and still has its partitions from their starts on.
func (p *point) continues(earlier *point) bool {
	if !slices.Contains(p.Follows, earlier.Name) {
		return false
	}
	partitions := p.byKey()
	return !slices.ContainsFunc(earlier.Partitions, func(was *partition) bool {
		now := partitions[earlier.keyOf(was)]
		return !was.name().Internal() && (now == nil || now.Start > was.Start)
	})
}

// advise adds to the error of a damaged point which other point can be tried.
func (s *Store) advise(n Name, err error) error {
	if !errors.Is(err, ErrDamaged) {
		return fmt.Errorf("restore point %s: %w", n.ID(), err)
	}
	if i := slices.Index(s.Points, n); i > 0 {
		before := s.Points[i-1]
		return fmt.Errorf("point %s: %w; choose an earlier point, such as %s of %s", n.ID(), err, before.ID(), before.Time.UTC().Format(time.RFC3339))
	}
	return fmt.Errorf("point %s: %w; the store has no earlier point", n.ID(), err)
}

// Info describes a point.
type Info struct {
	Name
	Topics, Partitions int   // without state topics
	Bytes              int64 // that a restore downloads
	TieredBytes        int64 // that a restore leaves in the bucket
	Err                error // why its description cannot be read; then only Name is set
}

func describe(n Name, p *point) Info {
	info, topic := Info{Name: n}, ""
	for _, part := range p.Partitions {
		info.TieredBytes += part.TieredBytes
		if part.name().Internal() {
			continue
		}
		if info.Partitions++; part.Topic != topic {
			info.Topics, topic = info.Topics+1, part.Topic
		}
	}
	for e := range p.extents {
		info.Bytes += e.Size
	}
	return info
}

// Describe reads the descriptions of the points of some stores, and returns them oldest first. It
// does not read their packs.
func Describe(ctx context.Context, b bucket.Bucket, stores []Store) (infos []Info, err error) {
	order := map[Name]time.Time{} // keeps the points of a store in their sequence after a step of its clock
	for _, s := range stores {
		var latest time.Time
		for _, n := range s.Points {
			if n.Time.After(latest) {
				latest = n.Time
			}
			infos, order[n] = append(infos, Info{Name: n}), latest
		}
	}
	err = object.InParallel(ctx, len(infos), readersDefault, func(ctx context.Context, _, i int) error {
		p, err := load(ctx, b, infos[i].Name)
		if err == nil {
			infos[i] = describe(infos[i].Name, p)
		} else if infos[i].Err = err; !unreadable(err) {
			return err
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	infos = slices.DeleteFunc(infos, func(i Info) bool { return errors.Is(i.Err, ErrNoPoint) })
	slices.SortStableFunc(infos, func(a, b Info) int { return order[a.Name].Compare(order[b.Name]) })
	return infos, nil
}
