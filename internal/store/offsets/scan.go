package offsets

import (
	"context"
	"hash/maphash"
	"slices"
)

// A scan reads some groups of a partition into a table that is not kept; see Options.Scan.

// Limits of a scan for all groups. It reads a partition scanPasses times, for a part of the
// groups each time, if the table would have more than scanGroupsMin groups and more than one
// for every scanRecordsEach records of the topic. So a long log of few groups is read once.
const (
	scanPasses      = 8
	scanGroupsMin   = 8192
	scanRecordsEach = 16
)

// claimScan reports whether the caller is to scan the partition. Only its first caller is, since
// a scan for each of many groups would take quadratic time.
func (s *Store) claimScan(p *partition) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	first := p.log == nil && !p.scanned
	p.scanned = true
	return first && s.o.Scan
}

// scan returns a table with the groups of a partition for which keep returns true. Its errors
// are those of follow, also for the records of other groups.
func (s *Store) scan(ctx context.Context, of *partition, keep func(t *table, group []byte) bool) (*table, error) {
	p := newPartition(int(of.Index))
	p.table.keep = keep
	if _, err := s.follow(ctx, p); err != nil {
		return nil, err
	}
	p.mu.Unlock()
	return &p.table, nil
}

// scanGroups appends the groups of a partition to dst. After an error it appends none.
func (s *Store) scanGroups(ctx context.Context, dst []Group, p *partition) ([]Group, error) {
	before, most := len(dst), max(scanGroupsMin, s.recordCount()/scanRecordsEach)
	seed, passes := maphash.MakeSeed(), uint64(1)
	for pass := uint64(0); pass < passes; pass++ {
		t, err := s.scan(ctx, p, func(t *table, group []byte) bool {
			if int64(len(t.groups)) > most {
				passes = scanPasses
			}
			return maphash.Bytes(seed, group)%passes == pass
		})
		if err != nil {
			return dst[:before], err
		}
		for name, g := range t.groups {
			if maphash.String(seed, name)%passes == pass { // the first pass began with all groups
				dst = append(dst, g.describe())
			}
		}
		if pass == 0 { // the other passes find about as many
			rest := (len(dst) - before) * int(passes-1)
			dst = slices.Grow(dst, rest+rest/16)
		}
	}
	return dst, nil
}

// recordCount returns an upper bound of the number of records in the readable partitions.
func (s *Store) recordCount() (n int64) {
	for p := range s.present() {
		if l, err := s.logs.Partition(p.Partition); err == nil {
			f := l.Frontiers()
			n += f.HighWatermark - f.LogStart
		}
	}
	return n
}
