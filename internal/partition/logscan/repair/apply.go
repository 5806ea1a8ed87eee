package repair

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// repairedSegment is a segment after the repair.
type repairedSegment struct {
	base  int64
	old   segment.SegmentFiles // without a .log if it is new
	parts []filePart
}

// filePart is a range of an old .log file, new bytes, or the batches [first, next) of the bucket.
type filePart struct {
	path        string
	pos, size   int64
	bytes       []byte
	first, next int64
}

// begin starts a segment that replaces old.
func (s *scan) begin(base int64, old segment.SegmentFiles) {
	s.out = &repairedSegment{base: base, old: old}
	s.plan.segments = append(s.plan.segments, s.out)
}

// copy appends bytes of an old file.
func (r *repairedSegment) copy(path string, pos, size int64) {
	if size == 0 {
		return
	}
	if n := len(r.parts); n > 0 && r.parts[n-1].path == path && r.parts[n-1].pos+r.parts[n-1].size == pos {
		r.parts[n-1].size += size
		return
	}
	r.parts = append(r.parts, filePart{path: path, pos: pos, size: size})
}

// write appends new bytes.
func (r *repairedSegment) write(b []byte) {
	if len(b) > 0 {
		r.parts = append(r.parts, filePart{bytes: slices.Clone(b), size: int64(len(b))})
	}
}

// changed reports whether the segment differs from the file that is there.
func (r *repairedSegment) changed() bool {
	path := r.old.Paths[segment.KindLog]
	whole := len(r.parts) == 1 && r.parts[0].path == path && r.parts[0].pos == 0 && r.parts[0].size == r.old.Size
	return r.base != r.old.Base || path == "" || !whole && (r.old.Size > 0 || len(r.parts) > 0)
}

// keptReadme is the file in it with instructions to undo the repair.
const keptReadme = "README"

// Renames implements storage.Changes.
func (p *plan) Renames() bool { return len(p.names) > 0 }

// Prepare implements storage.Changes.
func (p *plan) Prepare(ctx context.Context) (kept string, _ storage.Prepared, _ error) {
	a := &prepared{p: p, fs: p.o.FS, dir: p.o.Dir}
	if p.o.Lock != nil {
		unlock, err := p.o.Lock()
		if err != nil {
			return "", nil, fmt.Errorf("repair %s: nothing was changed: %w", p.o.Dir, err)
		}
		a.unlock = unlock
	}
	if err := a.prepare(ctx); err != nil {
		return "", nil, fmt.Errorf("repair %s: nothing was changed: %w", p.Partition, errors.Join(vfs.NoSpace(err), a.Discard()))
	}
	return a.Kept, a, nil
}

// prepared is a repair of one partition that only has to rename and remove files.
type prepared struct {
	Kept string // directory with the copies

	p     *plan
	fs    vfs.FS
	dir   string
	files []string // in Kept
	made  []string // .log files that exist under their name with newSuffix
	fresh []string // names that did not exist before
	swaps []string // additional names of segments that are renamed

	unlock func() error // see Partition.Lock; may be nil
}

// end unlocks the partition, and adds the error of that to err.
func (a *prepared) end(err error) error {
	if a.unlock == nil {
		return err
	}
	return errors.Join(err, a.unlock())
}

// newSuffix is the suffix of new segment files until Replace. Opening the log removes such
// files.
const newSuffix = ".tmp"

// prepare writes the copies and the new segments.
func (a *prepared) prepare(ctx context.Context) error {
	if err := a.finishSwap(); err != nil {
		return err
	}
	for at := a.p.o.Now().UnixMilli(); ; at++ {
		a.Kept = filepath.Join(a.dir, fmt.Sprint(logscan.KeptPrefix, at))
		err := a.fs.Mkdir(a.Kept, 0o755)
		if err == nil {
			break
		}
		if !errors.Is(err, fs.ErrExist) {
			a.Kept = ""
			return err
		}
	}
	for _, path := range a.p.removed {
		if err := a.save(ctx, path); err != nil {
			return err
		}
	}
	if a.p.epochs != nil {
		if err := a.save(ctx, filepath.Join(a.dir, checkpoint.LeaderEpochFile)); err != nil {
			return err
		}
	}
	for _, r := range a.p.segments {
		if !r.changed() {
			continue
		}
		bases := []int64{r.old.Base}
		if len(r.parts) > 0 {
			bases = append(bases, r.base)
		}
		for _, base := range bases {
			for k := segment.KindLog; k < segment.KindSnapshot; k++ {
				if err := a.save(ctx, a.p.o.Path(base, k)); err != nil {
					return err
				}
			}
		}
		if err := a.write(ctx, r); err != nil {
			return err
		}
	}
	if err := a.prepareNames(ctx); err != nil {
		return err
	}
	if err := a.explain(); err != nil {
		return err
	}
	return errors.Join(a.fs.SyncDir(a.Kept), a.fs.SyncDir(a.dir))
}

// save saves a file once, as a hard link or a copy. A missing file is ignored.
func (a *prepared) save(ctx context.Context, path string) error {
	name := filepath.Base(path)
	if slices.Contains(a.files, name) {
		return nil
	}
	info, err := a.fs.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	a.files = append(a.files, name)
	// A hard link takes no space. But a transaction index may be written to after the repair.
	if n, ours := segment.ParseName(name); ours && n.Kind != segment.KindTxnIndex && vfs.Link(a.fs, path, filepath.Join(a.Kept, name)) == nil {
		return nil
	}
	return a.file(ctx, filepath.Join(a.Kept, name), info, []filePart{{path: path, size: info.Size()}})
}

// write writes a repaired segment under its temporary name.
func (a *prepared) write(ctx context.Context, r *repairedSegment) error {
	if len(r.parts) == 0 && r.base != r.old.Base {
		return nil // other segments have all of it
	}
	path := a.p.o.Path(r.base, segment.KindLog)
	like := r.old.Paths[segment.KindLog]
	if like == "" {
		like = a.neighbour()
	}
	info, err := a.fs.Stat(like)
	if err != nil {
		return err
	}
	if _, err := a.fs.Stat(path); errors.Is(err, fs.ErrNotExist) {
		a.fresh = append(a.fresh, filepath.Base(path))
	}
	a.made = append(a.made, path)
	return a.file(ctx, path+newSuffix, info, r.parts)
}

// neighbour returns a segment file whose owner and mode a new one gets.
func (a *prepared) neighbour() string {
	for _, r := range a.p.segments {
		if path := r.old.Paths[segment.KindLog]; path != "" {
			return path
		}
	}
	return a.dir
}

// file writes and syncs a file with these parts and the mode of like. It allocates the blocks
// first, so that a full disk is noticed early.
func (a *prepared) file(ctx context.Context, path string, like fs.FileInfo, parts []filePart) error {
	to, err := a.fs.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, like.Mode().Perm()&^0o111)
	if err != nil {
		return err
	}
	size := int64(0)
	for _, part := range parts {
		size += part.size
	}
	if size > 0 {
		err = to.Allocate(size)
	}
	at := int64(0)
	for i := range parts {
		if err = errors.Join(err, ctx.Err()); err != nil {
			break
		}
		err = a.part(ctx, to, at, &parts[i])
		at += parts[i].size
	}
	if err == nil {
		err = to.Sync()
	}
	return errors.Join(err, to.Close())
}

func (a *prepared) part(ctx context.Context, to vfs.File, at int64, part *filePart) error {
	if part.next > 0 {
		return a.download(ctx, to, at, part)
	}
	if part.path == "" {
		_, err := to.WriteAt(part.bytes, at)
		return err
	}
	from, err := a.fs.Open(part.path)
	if err != nil {
		return err
	}
	return errors.Join(logscan.CopyRange(to, at, from, part.pos, part.size), from.Close())
}

// explain writes the README with instructions to restore the copies.
func (a *prepared) explain() error {
	dir, err := filepath.Abs(a.dir)
	if err != nil {
		dir = a.dir
	}
	// The commands are chained, because other partitions have files with the same names. They delete and overwrite
	// nothing, because the present files may have newer records. A second run stops at mkdir.
	present := strings.Join(slices.Concat(a.fresh, a.files), " ")
	commands := []string{
		"cd " + text.ShellWord(filepath.Join(dir, filepath.Base(a.Kept))),
		"mkdir replaced",
		"for f in " + present + `; do test ! -e "../$f" || mv "../$f" replaced || exit; done`,
	}
	if len(a.files) > 0 {
		commands = append(commands, "mv "+strings.Join(a.files, " ")+" ..")
	}
	var readme strings.Builder
	fmt.Fprintf(&readme, "These files of %s are as they were before 'oncelog repair'.\n"+
		"Once the partition is as you want it, this directory can be removed.\n\n"+
		"Put them back only if nothing was appended since the repair, because they lack such records.\n"+
		"Stop every program that uses the log directory, and then run these commands in bash.\n"+
		"They keep the present files here, in the directory 'replaced':\n\n  (%s)\n", a.p.Partition, strings.Join(commands, " &&\n  "))
	for _, n := range a.p.names {
		if n.base != n.files.Base {
			fmt.Fprintf(&readme, "\n%s had the name %s. Nothing else was changed.\n", segment.FileName(n.base, segment.KindLog), segment.FileName(n.files.Base, segment.KindLog))
		}
	}
	return vfs.WriteTemp(a.fs, filepath.Join(a.Kept, keptReadme), []byte(readme.String()))
}

// Discard implements storage.Prepared.
func (a *prepared) Discard() error {
	err := a.discardNames()
	remove := func(path string) {
		if e := a.fs.Remove(path); e != nil && !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	for _, path := range a.made {
		remove(path + newSuffix)
	}
	if a.Kept == "" {
		return a.end(err)
	}
	for _, name := range append(a.files, keptReadme) {
		remove(filepath.Join(a.Kept, name))
	}
	remove(a.Kept)
	return a.end(err)
}

// Replace implements storage.Prepared.
func (a *prepared) Replace() error {
	if err := a.replace(); err != nil {
		return a.end(fmt.Errorf("repair %s: %w; repair it again to continue", a.p.Partition, err))
	}
	return a.end(nil)
}

// replace removes the indexes of a segment first, because they have positions in the old one.
// It removes a segment that gets another name only after the new one is in place.
func (a *prepared) replace() error {
	if err := a.replaceNames(); err != nil {
		return err
	}
	var stale []string
	for _, r := range a.p.segments {
		if r.changed() {
			stale = append(stale, a.p.o.Path(r.base, segment.KindOffsetIndex), a.p.o.Path(r.base, segment.KindTimeIndex))
		}
	}
	if err := a.remove(append(stale, a.p.removed...)); err != nil {
		return err
	}
	if a.p.metadata != nil {
		if err := vfs.Replace(a.fs, filepath.Join(a.dir, checkpoint.PartitionMetadataFile), a.p.metadata); err != nil {
			return err
		}
	}
	if a.p.epochs != nil {
		if err := vfs.Replace(a.fs, filepath.Join(a.dir, checkpoint.LeaderEpochFile), a.p.epochs); err != nil {
			return err
		}
	}
	for _, path := range a.made {
		if err := a.fs.Rename(path+newSuffix, path); err != nil {
			return err
		}
		if err := a.fs.SyncDir(a.dir); err != nil {
			return err
		}
	}
	var moved []string
	for _, r := range a.p.segments {
		if r.base == r.old.Base || slices.Contains(a.made, a.p.o.Path(r.old.Base, segment.KindLog)) {
			continue
		}
		for k := segment.KindOffsetIndex; k < segment.KindSnapshot; k++ {
			moved = append(moved, a.p.o.Path(r.old.Base, k))
		}
		moved = append(moved, a.p.o.Path(r.old.Base, segment.KindLog))
	}
	return a.remove(moved)
}

// remove durably removes files. Missing ones are ignored.
func (a *prepared) remove(paths []string) error {
	if len(paths) == 0 {
		return nil
	}
	for _, path := range paths {
		if err := a.fs.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return a.fs.SyncDir(a.dir)
}

// Settle writes the parts of a log that are in the journal and the write buffer to its segments
// and syncs them. It can be repeated.
func (o Partition) Settle() error {
	o.takeOldErrors()
	over, err := o.Overlay()
	if err == nil && !o.Clean && len(o.Pieces) > 0 {
		_, err = o.WritePieces(over.Pieces, logscan.WriteOptions{})
	}
	renewed := map[int64]bool{}
	for _, piece := range over.Pieces {
		if err == nil && !renewed[piece.Segment] {
			renewed[piece.Segment] = true
			_, err = vfs.Renew(o.FS, o.Path(piece.Segment, segment.KindLog))
		}
	}
	if err != nil {
		return fmt.Errorf("settle %s: %w", o.Partition, err)
	}
	return nil
}

// Vouch prepares a log for a recovery point at its end. Indexes below the recovery point are
// trusted, so Vouch removes those that may be older than their segment. They are rebuilt when
// the log is opened.
func (o Partition) Vouch() error {
	listing, err := segment.List(o.FS, o.Dir)
	if err != nil {
		return fmt.Errorf("vouch for %s: %w", o.Partition, err)
	}
	a := &prepared{fs: o.FS, dir: o.Dir}
	var lagging []string
	for i, f := range listing.Segments {
		if i+1 < len(listing.Segments) && listing.Segments[i+1].Base <= o.Points.RecoveryPoint {
			continue
		}
		lagging = append(lagging, f.Paths[segment.KindOffsetIndex], f.Paths[segment.KindTimeIndex], f.Paths[segment.KindTxnIndex])
	}
	return a.remove(slices.DeleteFunc(lagging, func(path string) bool { return path == "" }))
}
