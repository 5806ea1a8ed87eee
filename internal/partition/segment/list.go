package segment

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Paths has the files of one segment by Kind, or "" for missing ones. Snapshots are
// listed separately.
type Paths [KindSnapshot]string

// TakeOldErrors calls vfs.TakeOldError for each file.
func (p *Paths) TakeOldErrors(fsys vfs.FS) {
	for _, path := range p {
		if path != "" {
			vfs.TakeOldError(fsys, path)
		}
	}
}

// SegmentFiles has the files of one segment.
type SegmentFiles struct {
	Base  int64
	Paths Paths
	Size  int64 // size of the .log file when it was listed
}

// Listing is the content of a partition directory after Kafka's rules about unfinished
// deletions, cleanings and swaps. It also has the changes that Apply must make for that.
// List changes nothing.
type Listing struct {
	Segments  []SegmentFiles // ascending
	Snapshots []int64        // ascending offsets of live snapshots
	Orphans   []SegmentFiles // ascending: index files without a .log, which Apply removes
	Unacked   []UnackedCut

	HasIdleTimes bool // there is a file with IdleName

	dir        string
	swapping   bool        // there is a .cleaned or a .swap
	unfinished []string    // names to remove first, while another name (a .cleaned, a directory) still shows that they must be removed
	removed    []string    // names to remove then
	renamed    [][2]string // names to rename last, in order
	paths      map[Name]string
	// directories has the names of index files that are directories.
	directories map[Name]bool
	infos       map[int64]fs.FileInfo // of the .log files, by base offset
}

// Pending reports whether Apply has anything to do.
func (l *Listing) Pending() bool { return len(l.unfinished)+len(l.removed)+len(l.renamed) > 0 }

// SnapshotPath returns the current path of the live snapshot at an offset.
func (l *Listing) SnapshotPath(offset int64) string {
	return l.paths[Name{Offset: offset, Kind: KindSnapshot}]
}

// Modified returns the modification time that one of the Segments had when it was listed.
func (l *Listing) Modified(base int64) time.Time { return l.infos[base].ModTime() }

// identity returns the identity that the .log file of a segment had then, or the zero value if there was none.
func (l *Listing) identity(base int64) vfs.Identity {
	if info := l.infos[base]; info != nil {
		return vfs.IdentityOf(info)
	}
	return vfs.Identity{}
}

// List lists a partition directory.
//
// Apply must remove files with the suffix .deleted, .cleaned or .tmp, and a prepared
// segment. A .swap at or above the lowest .cleaned belongs to an unfinished group and
// must be removed too. The other swapped segments replace the segments that they cover.
// Index files without a .log must be removed, and also directories in place of an index
// or snapshot. A directory in place of a .log is an error.
func List(fsys vfs.FS, dir string) (*Listing, error) {
	entries, err := readSteady(fsys, dir)
	if err != nil {
		return nil, err
	}
	return ListEntries(fsys, dir, entries)
}

// ListEntries does the same as List for a directory that was read already.
func ListEntries(fsys vfs.FS, dir string, entries []fs.DirEntry) (*Listing, error) {
	l := &Listing{dir: dir, paths: map[Name]string{}, directories: map[Name]bool{}, infos: map[int64]fs.FileInfo{}}
	swaps := map[Name]string{}
	cleanedMin := int64(math.MaxInt64)
	for _, e := range entries {
		name, ok := ParseName(e.Name())
		if e.Name() == PreparedName || strings.HasSuffix(e.Name(), tempSuffix) && !e.IsDir() {
			l.removed = append(l.removed, e.Name())
		}
		if ok && e.IsDir() && name.Suffix == SuffixNone {
			if name.Kind == KindLog {
				return nil, &fs.PathError{Op: "open", Path: filepath.Join(dir, e.Name()), Err: errIsDirectory}
			}
			l.directories[name] = true
			l.removed = append(l.removed, e.Name())
		}
		if e.Name() == IdleName && !e.IsDir() {
			l.HasIdleTimes = true
		}
		if cut, is := ParseUnackedCut(e.Name()); is && !e.IsDir() {
			l.Unacked = append(l.Unacked, cut)
		}
		if !ok || e.IsDir() {
			continue
		}
		switch plain := (Name{Offset: name.Offset, Kind: name.Kind}); name.Suffix {
		case SuffixNone:
			l.paths[plain] = filepath.Join(dir, e.Name())
		case SuffixDeleted:
			l.removed = append(l.removed, e.Name())
		case SuffixCleaned:
			l.removed = append(l.removed, e.Name())
			cleanedMin = min(cleanedMin, name.Offset)
		case SuffixSwap:
			swaps[plain] = e.Name()
		}
	}
	l.swapping = len(swaps) > 0 || cleanedMin < math.MaxInt64
	if err := l.applySwaps(fsys, swaps, cleanedMin); err != nil {
		return nil, err
	}
	return l, l.collect(fsys)
}

// applySwaps decides which files with the suffix .swap are used.
func (l *Listing) applySwaps(fsys vfs.FS, swaps map[Name]string, cleanedMin int64) error {
	lo, hi := int64(math.MaxInt64), int64(math.MinInt64)
	for name, file := range swaps {
		if name.Offset >= cleanedMin {
			l.unfinished = append(l.unfinished, file)
			delete(swaps, name)
			continue
		}
		if name.Kind != KindLog {
			continue
		}
		end, err := endOffset(fsys, filepath.Join(l.dir, file), name.Offset)
		if err != nil {
			return err
		}
		lo, hi = min(lo, name.Offset), max(hi, end)
	}
	for name, path := range l.paths {
		if name.Offset >= lo && name.Offset < hi {
			l.removed = append(l.removed, filepath.Base(path))
			delete(l.paths, name)
		}
	}
	order := make([]Name, 0, len(swaps))
	for name := range swaps {
		order = append(order, name)
	}
	slices.SortFunc(order, func(a, b Name) int {
		if a.Offset != b.Offset {
			return int(min(max(a.Offset-b.Offset, -1), 1))
		}
		return int(a.Kind) - int(b.Kind)
	})
	for _, name := range order {
		l.renamed = append(l.renamed, [2]string{swaps[name], name.String()})
		l.paths[name] = filepath.Join(l.dir, swaps[name])
	}
	slices.Sort(l.unfinished)
	slices.Sort(l.removed)
	return nil
}

// endOffset returns the offset after the last complete batch of a .log file, or base if
// it has none.
func endOffset(fsys vfs.FS, path string, base int64) (int64, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return 0, err
	}
	s := NewScanner(f, 0, size, false)
	defer s.Close()
	end := base
	for s.Next() {
		end = max(end, s.Batch().NextOffset())
	}
	if torn := (*TornError)(nil); s.Err() != nil && !errors.As(s.Err(), &torn) {
		return 0, s.Err()
	}
	return end, nil
}

// collect groups the live files by segment.
func (l *Listing) collect(fsys vfs.FS) error {
	for name, path := range l.paths {
		switch name.Kind {
		case KindSnapshot:
			l.Snapshots = append(l.Snapshots, name.Offset)
		case KindLog:
			info, err := fsys.Stat(path)
			if err != nil {
				return err
			}
			l.infos[name.Offset] = info
			files := SegmentFiles{Base: name.Offset, Size: info.Size()}
			for k := KindLog; k < KindSnapshot; k++ {
				files.Paths[k] = l.paths[Name{Offset: name.Offset, Kind: k}]
			}
			if index := files.Paths[KindOffsetIndex]; index != "" && l.directories[Name{Offset: name.Offset, Kind: KindTxnIndex}] {
				// Without an offset index, all three are rebuilt from the segment. An
				// offset index without a transaction index would mean that no transaction
				// was aborted.
				l.unfinished = append(l.unfinished, l.discard(index)...)
				files.Paths[KindOffsetIndex] = ""
			}
			l.Segments = append(l.Segments, files)
		default:
			if _, ok := l.paths[Name{Offset: name.Offset, Kind: KindLog}]; !ok {
				l.removed = append(l.removed, l.discard(path)...)
				orphan := SegmentFiles{Base: name.Offset}
				orphan.Paths[name.Kind] = path
				l.Orphans = append(l.Orphans, orphan)
			}
		}
	}
	slices.Sort(l.Snapshots)
	slices.SortFunc(l.Segments, compareBase)
	slices.SortFunc(l.Orphans, compareBase)
	return nil
}

func compareBase(a, b SegmentFiles) int { return cmp.Compare(a.Base, b.Base) }

// discard returns the names to remove in order to drop a live file. For an incomplete
// swap that includes the file that it would have replaced.
func (l *Listing) discard(path string) []string {
	names := []string{filepath.Base(path)}
	if i := slices.IndexFunc(l.renamed, func(pair [2]string) bool { return pair[0] == names[0] }); i >= 0 {
		names = append(names, l.renamed[i][1])
		l.renamed = slices.Delete(l.renamed, i, i+1)
	}
	return names
}

var errIsDirectory = errors.New("is a directory where a segment file should be")

// Apply makes the pending changes durably: first removals, then renames, with a sync
// after each step. After a crash at any time it can be repeated with a new Listing. It
// removes an unfinished swap before the .cleaned file that identifies it. Replaced files
// are durably removed before the first rename, so that no old segment reappears beside
// its replacement. Each rename is durable before the next, and a .log comes before its
// indexes and before later segments. Otherwise a file that was renamed before a .log
// would count as replaced by that one. The names that decide on a swap are synced first: a
// process that was killed may have left them in the page cache only.
func (l *Listing) Apply(fsys vfs.FS) error {
	if !l.Pending() {
		return nil
	}
	if l.swapping {
		if err := fsys.SyncDir(l.dir); err != nil {
			return err
		}
	}
	for _, names := range [][]string{l.unfinished, l.removed} {
		if err := l.remove(fsys, names); err != nil {
			return err
		}
	}
	for _, pair := range l.renamed {
		if err := fsys.Rename(filepath.Join(l.dir, pair[0]), filepath.Join(l.dir, pair[1])); err != nil {
			return err
		}
		if err := fsys.SyncDir(l.dir); err != nil {
			return err
		}
		if name, ok := ParseName(pair[1]); ok {
			l.paths[name] = filepath.Join(l.dir, pair[1])
		}
	}
	for i := range l.Segments {
		for k := range l.Segments[i].Paths {
			if l.Segments[i].Paths[k] != "" {
				l.Segments[i].Paths[k] = l.paths[Name{Offset: l.Segments[i].Base, Kind: Kind(k)}]
			}
		}
	}
	l.unfinished, l.removed, l.renamed = nil, nil, nil
	return nil
}

func (l *Listing) remove(fsys vfs.FS, names []string) error {
	if len(names) == 0 {
		return nil
	}
	for _, name := range names {
		if err := fsys.Remove(filepath.Join(l.dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return fsys.SyncDir(l.dir)
}

// SnapshotsOnly returns a listing with only the given live snapshots.
func SnapshotsOnly(dir string, offsets []int64) *Listing {
	l := &Listing{Snapshots: offsets, dir: dir, paths: map[Name]string{}}
	for _, at := range offsets {
		n := Name{Offset: at, Kind: KindSnapshot}
		l.paths[n] = filepath.Join(dir, n.String())
	}
	return l
}
