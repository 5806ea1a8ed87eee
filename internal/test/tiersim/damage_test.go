package tiersim

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// damage damages one partition of the stopped store, or replaces it with an old copy.
func (e *emergency) damage() {
	e.count.Damages++
	tp := pick(e.history, exposed)
	if e.chance(0.3) {
		tp, e.tableDamaged = tier.StatePartition, true
	}
	path := filepath.Join(dir, tp.String())
	listing, err := segment.List(e.files, path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(listing.Segments) == 0 {
		return
	}
	e.must(err, "list %s", path)
	segments := listing.Segments
	switch n := e.rng.IntN(10); {
	case n < 1:
		e.note("%s is lost", path)
		e.removeAll(path)
	case n < 3 && e.past != nil:
		e.putBack(tp)
	case n < 6:
		from := pick(e.history, []int{0, e.rng.IntN(len(segments))})
		to := pick(e.history, []int{len(segments), from + 1 + e.rng.IntN(len(segments)-from)})
		indexes := e.chance(0.5)
		e.note("%s loses the segments %d to %d of %d, from offset %d on; with indexes: %v", path, from+1, to, len(segments), segments[from].Base, indexes)
		for _, f := range segments[from:to] {
			for k, name := range f.Paths {
				if name != "" && (indexes || segment.Kind(k) == segment.KindLog) {
					e.must(e.files.Remove(name), "remove a file")
				}
			}
		}
	default:
		e.damageFile(pick(e.history, segments).Paths[segment.KindLog])
	}
	e.files.WriteBack(vfs.CrashOptions{KeepUnsynced: vfs.KeepAll})
	e.intact = e.survey()
}

func (e *emergency) damageFile(name string) {
	content := e.content(name)
	used := len(content)
	for used > 0 && content[used-1] == 0 {
		used--
	}
	if used == 0 {
		return
	}
	pos := e.rng.IntN(used)
	switch e.rng.IntN(3) {
	case 0:
		e.note("%s ends at byte %d", name, pos)
		content = content[:pos]
	case 1:
		e.note("%s has zeros from byte %d on", name, pos)
		clear(content[pos:min(pos+512, used)])
	default:
		e.note("%s has wrong bytes at %d", name, pos)
		copy(content[pos:], "\xa5\x5a\xa5\x5a")
	}
	e.must(vfs.Replace(e.files, name, content), "damage %s", name)
}

// putBack replaces a partition with its copy in a backup.
func (e *emergency) putBack(tp oncelog.TopicPartition) {
	backup, path := e.past.files.KillClone(), filepath.Join(dir, tp.String())
	e.must(catalog.Recover(ctx, catalog.Options{Dir: dir, Log: log.Options{FS: backup, Now: e.time}, Manual: true, JournalBytes: 1 << 20, TailBytes: 1 << 20}), "make a backup")
	entries, err := backup.ReadDir(path)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	e.must(err, "list the backup")
	e.note("%s is replaced with a backup", path)
	e.removeAll(path)
	e.must(e.files.Mkdir(path, 0o755), "create %s", path)
	for _, entry := range entries {
		name := filepath.Join(path, entry.Name())
		content, err := vfs.ReadFile(backup, name, fileBytesMax)
		e.must(errors.Join(err, vfs.Replace(e.files, name, content)), "copy %s", name)
	}
}

func (e *emergency) removeAll(path string) {
	entries, _ := e.files.ReadDir(path) // a file has none
	for _, entry := range entries {
		e.removeAll(filepath.Join(path, entry.Name()))
	}
	e.must(e.files.Remove(path), "remove %s", path)
}

const fileBytesMax = 64 << 20

func (e *emergency) content(name string) []byte {
	content, err := vfs.ReadFile(e.files, name, fileBytesMax)
	e.must(err, "read %s", name)
	return content
}
