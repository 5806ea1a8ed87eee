// Package salvage shows a repair what the bucket has of a store at rest. It starts from the records that
// are left of the table of segments, and finds the objects that have lost their record. It never writes
// to the bucket.
package salvage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log/bucket"
)

// ErrWrongBucket reports a bucket that belongs to another store, or an old copy of the right one.
var ErrWrongBucket = errors.New("it is not the current bucket of this store")

// Store is what is known of the uploads of one store. Pass the batches of the state topic to Add, and then
// call Check. It is not safe for concurrent use.
type Store struct {
	// Incomplete is set if the table has lost records, now or before an earlier repair.
	Incomplete bool
	// LostUntil is where the state topic ended, if it has lost records since the last repair; otherwise 0.
	LostUntil int64
	// Accept lets the repair continue with an empty bucket, or with one that may be an old copy.
	Accept bool

	bucket bucket.Bucket // nil: the repair has none
	id     tier.Identity
	table  *tier.Table
	apply  func(key, value []byte) error
	at     map[tier.Name]int64 // the offsets of the records of segments
	end    int64               // of the state topic

	// unsureHolds is set if holds cannot be read, or may come from a table that had already lost records.
	unsureHolds bool

	// Set by Check.
	progress int64 // the end of the state topic when the store last put its claim; -1: it has none
	owner    tier.Owner
	retired  map[tier.Name]bool
	claims   []tier.Claim // of the family
	holds    []tier.Hold  // of this store and its ancestors

	listed map[tier.Key][]candidate // nil until it is needed
	reader reader
}

// New returns a Store. property is the value of tier.Property in the manifest, or "". b may be nil.
func New(b bucket.Bucket, property string) *Store {
	s := &Store{bucket: b, at: map[tier.Name]int64{}, retired: map[tier.Name]bool{}, reader: reader{bucket: b}}
	s.id, _ = tier.ParseIdentity(property) // without one, the table has it
	s.table, s.apply = tier.NewLooseTable()
	return s
}

// Add applies the next readable batch of the state topic.
func (s *Store) Add(b batch.Batch) error {
	if s.end = b.NextOffset(); b.IsControl() {
		return nil
	}
	if b.RecordCount() == 0 { // an earlier repair has written it
		s.Incomplete, s.unsureHolds = true, true
	}
	var records batch.Records
	defer records.Close()
	for records.Reset(b); records.Next(); {
		r := records.Record()
		if err := s.apply(r.Key, r.Value); err != nil {
			return fmt.Errorf("offset %d of %s: %w", r.Offset, tier.StatePartition, err)
		}
		if n, ok := tier.ParseName(string(r.Key)); ok {
			s.at[n] = r.Offset
		}
	}
	return records.Err()
}

// Check makes sure that the bucket, if there is one, is that of the store.
//
// Errors: ErrWrongBucket, those of the bucket.
func (s *Store) Check(ctx context.Context) (err error) {
	if s.owner, err = s.table.Owner(); err != nil {
		return err
	}
	retired, err := s.table.Retired(math.MaxInt64)
	for _, e := range retired {
		s.retired[e.Name] = true
	}
	if s.id = cmp.Or(s.id, s.owner.Identity); err != nil || s.bucket == nil {
		return err
	}
	all, err := tier.Claims(ctx, s.bucket)
	if err != nil {
		return err
	}
	s.claims = slices.DeleteFunc(slices.Clone(all), func(c tier.Claim) bool { return c.Family != s.id.Family })
	if len(s.claims) == 0 && len(all) > 0 {
		return s.wrong("the store %v uses it", all[0].History)
	}
	if err := s.readClaims(ctx); err != nil {
		return err
	}
	if s.Incomplete = s.Incomplete || s.progress > s.end; s.Accept {
		return nil
	}
	return s.checkNewest(ctx)
}

// Histories returns the histories under which the store has written restore points since it was restored or
// copied. There is none if it has never had a bucket.
func (s *Store) Histories() []tier.ID {
	all := slices.Compact([]tier.ID{s.id.History, s.owner.History})
	return slices.DeleteFunc(all, func(id tier.ID) bool { return id == 0 })
}

// HasSegments reports whether the table has segments of a partition.
func (s *Store) HasSegments(k tier.Key) (bool, error) {
	x, err := s.table.Extent(k)
	return x.Segments > 0, err
}

func (s *Store) wrong(format string, args ...any) error {
	return fmt.Errorf("%v: %w: %s; name the bucket and prefix to which the store has uploaded", s.bucket, ErrWrongBucket, fmt.Sprintf(format, args...))
}

func (s *Store) lacks(format string, args ...any) error {
	return fmt.Errorf("%w. If nothing better is left, add --tier-accept-incomplete (RepairOptions.AcceptIncomplete)", s.wrong("it lacks "+format, args...))
}

// readClaims reads the claims of this store and its ancestors. The store has inherited all that these had inherited.
func (s *Store) readClaims(ctx context.Context) error {
	s.progress = -1
	for _, c := range s.claims {
		if c.History == s.id.History {
			s.progress = max(s.progress, c.Progress)
		} else if c.History != s.owner.History && !slices.Contains(s.owner.Ancestors, c.History) {
			continue
		}
		holds, err := c.Holds(ctx, s.bucket)
		if err != nil && !errors.Is(err, object.ErrDamaged) && !errors.Is(err, bucket.ErrNotFound) {
			return err
		}
		s.holds, s.unsureHolds = append(s.holds, holds...), s.unsureHolds || err != nil
	}
	return nil
}

// checkNewest looks for the segment that was recorded last. If it is missing from a bucket that has a later
// claim, only that object is lost.
func (s *Store) checkNewest(ctx context.Context) error {
	newest, at := tier.Name{}, int64(-1)
	for n, offset := range s.at {
		if has, _ := s.table.Has(n); has && !s.retired[n] && offset > at {
			newest, at = n, offset
		}
	}
	if at >= 0 && at >= s.progress {
		_, _, err := s.bucket.Get(ctx, newest.String()+object.IndexSuffix, 0, nil)
		if errors.Is(err, bucket.ErrNotFound) {
			return s.lacks("the segment %v", newest)
		}
		return err
	}
	if len(s.claims) > 0 || !s.Incomplete && !s.owner.Claimed {
		return nil
	}
	if err := s.list(ctx); err != nil || len(s.listed) > 0 {
		return err
	}
	return s.lacks("the claim and all segments of the store")
}

// candidate is a segment of which the bucket has both objects.
type candidate struct {
	tier.Name
	size, indexSize int64
	modified        int64 // in ms
}

// histories returns the histories below whose names the store may have segments.
func (s *Store) histories() ([]tier.ID, error) {
	all := append([]tier.ID{s.id.History, s.owner.History}, s.owner.Ancestors...)
	holds, err := s.table.Holds()
	for _, h := range append(holds, s.holds...) {
		all = append(all, h.History)
	}
	for _, c := range s.claims {
		all = append(all, c.History)
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(id tier.ID) bool { return id == 0 }), err
}

// list lists the segments of these histories, once.
func (s *Store) list(ctx context.Context) error {
	if s.listed != nil {
		return nil
	}
	histories, err := s.histories()
	found := map[tier.Name]candidate{}
	for i := 0; i < len(histories) && err == nil; i++ {
		err = bucket.Walk(ctx, s.bucket, tier.SegmentsPrefix(histories[i]), func(o bucket.Object) error {
			n, ok := tier.ParseObject(o.Name)
			if !ok {
				return nil
			}
			c := found[n]
			if c.Name = n; strings.HasSuffix(o.Name, object.DataSuffix) {
				c.size = o.Size
			} else {
				c.indexSize, c.modified = o.Size, o.Modified.UnixMilli()
			}
			found[n] = c
			return nil
		})
	}
	if err != nil {
		return fmt.Errorf("list the segments in %v: %w", s.bucket, err)
	}
	s.listed = map[tier.Key][]candidate{}
	for _, c := range found {
		if c.size > 0 && c.indexSize > 0 && c.indexSize <= math.MaxInt32 {
			s.listed[c.Key] = append(s.listed[c.Key], c)
		}
	}
	for _, list := range s.listed {
		slices.SortFunc(list, func(a, b candidate) int {
			return cmp.Or(cmp.Compare(a.Base, b.Base), cmp.Compare(b.modified, a.modified), cmp.Compare(a.Random, b.Random))
		})
	}
	return nil
}
