package logscan

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// loadedIndexes has the entries of the index files of a segment below the recovery point. txns
// is nil if its file is damaged.
type loadedIndexes struct {
	offsets *index.Offset
	times   *index.Time
	txns    *index.Txn
	beyond  int64 // marker offset of the first entry of the transaction index above the recovery point; -1 if there is none
	filed   [segment.KindSnapshot]fileSum
}

// fileSum stands for the content of a file. The zero value stands for none.
type fileSum struct {
	known bool // After a clean stop, only size is set.
	size  int
	hash  uint64
}

func sumOf(content []byte) fileSum { return fileSum{true, len(content), xxhash.Sum64(content)} }

// readIndexes reads the index files of a segment. Entries above the recovery point are ignored,
// and the files may end with zeros. If the offset or time index is missing, both are rebuilt.
func (p *planner) readIndexes(f segment.SegmentFiles, point int64) (x loadedIndexes, err error) {
	var bytes [segment.KindSnapshot][]byte
	var damage [segment.KindSnapshot]error
	// No index is larger than the log file it describes.
	limit := max(SmallFileMax, f.Size)
	for k := segment.KindOffsetIndex; k < segment.KindSnapshot; k++ {
		if f.Paths[k] == "" {
			if k != segment.KindTxnIndex {
				p.reportMissing(f, k)
			}
			continue
		}
		bytes[k], err = vfs.ReadFile(p.walk.Source.FS, f.Paths[k], limit)
		if errors.Is(err, vfs.ErrTooLarge) {
			damage[k] = err
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return x, err
		} else if err == nil && !p.walk.Source.Clean {
			x.filed[k] = sumOf(bytes[k])
		} else if err == nil {
			x.filed[k].size = len(bytes[k])
		}
	}
	x.offsets = index.LoadOffset(f.Base, bytes[segment.KindOffsetIndex], point, f.Size)
	x.times = index.LoadTime(f.Base, bytes[segment.KindTimeIndex], point)
	if damage[segment.KindTimeIndex] == nil {
		damage[segment.KindTimeIndex] = p.timeIndexErr(x.times, bytes[segment.KindTimeIndex], f.Base, point)
	}
	if f.Paths[segment.KindOffsetIndex] == "" || f.Paths[segment.KindTimeIndex] == "" || damage[segment.KindTimeIndex] != nil {
		x.offsets = index.NewOffset(f.Base)
	}
	x.txns = index.LoadTxn(f.Base, bytes[segment.KindTxnIndex], point)
	if damage[segment.KindTxnIndex] == nil {
		x.beyond, damage[segment.KindTxnIndex] = p.txnIndexErr(x.txns, bytes[segment.KindTxnIndex], point)
	}
	if damage[segment.KindTxnIndex] != nil {
		x.txns = nil
	}
	for k, reason := range damage {
		if reason != nil {
			p.Rebuilt = append(p.Rebuilt, RebuiltIndex{f.Paths[k], f.Base, reason})
		}
	}
	return x, nil
}

// reportMissing reports an index file that is missing and must have existed. After a crash the
// segment with the recovery point may not have had its two indexes yet.
func (p *planner) reportMissing(f segment.SegmentFiles, k segment.Kind) {
	another := f.Paths[segment.KindOffsetIndex] != "" || f.Paths[segment.KindTimeIndex] != ""
	if f.Size > 0 && (p.walk.Source.Clean || another) {
		name := p.walk.Source.Path(f.Base, k)
		p.Rebuilt = append(p.Rebuilt, RebuiltIndex{name, f.Base, fs.ErrNotExist})
	}
}

// timeIndexErr returns why the valid entries of a time index end before the recovery point, or nil
// if they do not. With entries missing, the greatest timestamp would be too small.
func (p *planner) timeIndexErr(times *index.Time, file []byte, base, point int64) error {
	rest := file[times.Len()*index.TimeEntrySize:]
	if len(rest) < index.TimeEntrySize {
		return p.tornEntry(rest, "time", times.Len())
	}
	if [index.TimeEntrySize]byte(rest) == [index.TimeEntrySize]byte{} {
		return nil
	}
	next, err := index.ViewTime(base, rest[:index.TimeEntrySize])
	if err == nil && next.At(0).Offset >= point {
		return nil
	}
	return fmt.Errorf("entry %d of the time index is not sound", times.Len())
}

// tornEntry returns an error if an index of a log that was closed cleanly ends with a part of
// an entry. After a crash that is normal above the recovery point.
func (p *planner) tornEntry(rest []byte, which string, n int) error {
	if !p.walk.Source.Clean || len(rest) == 0 {
		return nil
	}
	return fmt.Errorf("entry %d of the %s index is torn", n, which)
}

// txnIndexErr returns why the valid entries of a transaction index end before the recovery point,
// or nil if they do not. beyond is the marker offset of the next entry, or -1.
func (p *planner) txnIndexErr(txns *index.Txn, file []byte, point int64) (beyond int64, reason error) {
	for i := range txns.Len() { // such an entry would end the searches for entries that are added later
		if t := txns.At(i); t.LastStable > t.Last+1 {
			return -1, fmt.Errorf("entry %d of the transaction index has a last stable offset after its marker", i)
		}
	}
	rest := file[txns.Len()*index.TxnEntrySize:]
	if len(rest) < index.TxnEntrySize {
		return -1, p.tornEntry(rest, "transaction", txns.Len())
	}
	next, err := index.ViewTxn(0, rest[:index.TxnEntrySize])
	if err == nil && next.At(0).Last >= point {
		return next.At(0).Last, nil
	}
	return -1, fmt.Errorf("entry %d of the transaction index is not sound", txns.Len())
}

// trustTries is how many index entries are tried before the segment is scanned from its start.
// If one entry is wrong, others often are too.
const trustTries = 4

// LastValidEntry returns the last entry of an offset index below an offset that leads to a valid
// batch which ends at the entry's offset, or before it if one entry was made for an append of
// several batches. It returns the start of the segment if there is none. wrong reports whether an
// entry led elsewhere.
func LastValidEntry(file vfs.File, f segment.SegmentFiles, offsets *index.Offset, below int64) (e index.OffsetEntry, wrong bool) {
	tries := 0
	for n := offsets.Len(); n > 0 && tries < trustTries; n-- {
		if e = offsets.At(n - 1); e.Offset >= below {
			continue
		}
		s := segment.NewScanner(file, e.Pos, f.Size, true)
		good := s.Next() && s.Batch().LastOffset() <= e.Offset && s.Batch().BaseOffset() >= f.Base
		if s.Close(); good {
			return e, tries > 0 || e.Pos == 0
		}
		tries++
	}
	return index.OffsetEntry{Offset: f.Base}, tries > 0
}

// firstRead returns the entry below the recovery point at which reading begins. That is the start
// of the segment if the time index up to there is wrong.
func (p *planner) firstRead(file vfs.File, f segment.SegmentFiles, x loadedIndexes, point int64) (index.OffsetEntry, error) {
	if !p.walk.Source.Clean {
		point = min(point, p.timesComplete(x.times, point))
	}
	start, wrong := LastValidEntry(file, f, x.offsets, point)
	if wrong {
		p.Rebuilt = append(p.Rebuilt, RebuiltIndex{f.Paths[segment.KindOffsetIndex], f.Base, errors.New("an entry of the offset index does not lead to its batch")})
	}
	if start.Pos == 0 {
		return start, nil
	}
	err := segment.CheckTimes(file, f.Size, x.offsets, x.times.Truncated(start.Offset+1))
	if _, wrong := errors.AsType[*index.FormatError](err); wrong {
		p.Rebuilt = append(p.Rebuilt, RebuiltIndex{f.Paths[segment.KindTimeIndex], f.Base, err})
		return index.OffsetEntry{Offset: f.Base}, nil
	}
	return start, err
}

// timesComplete returns the offset below which a time index lacks no entry that the offset index
// calls for. The two files may be older than the recovery point, and after a crash one may be older
// than the other: a greater timestamp after the last entry would be missed. Timestamps need not
// grow, so that entry may be far back. But oncelog syncs both files before it writes a producer
// snapshot inside of a segment.
func (p *planner) timesComplete(times *index.Time, point int64) (below int64) {
	if last, ok := times.Last(); ok {
		below = last.Offset + 1
	}
	for _, at := range p.Listing.Snapshots {
		if at <= point && p.walk.Source.Gaps.Scope != GapsAnywhere {
			below = max(below, at)
		}
	}
	return below
}
