// Package follow shows when another process may have written to log directories, and
// prepares the next opening of them. An opened directory is a view of one moment, so a
// reader that follows a directory opens it again and again.
package follow

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	// lookEvery is the time between two looks at files that another process may write to.
	lookEvery = 200 * time.Millisecond
	// restFactor times the duration of the last opening is the least time before the next.
	restFactor = 4
	// changeAgain is the time after a change in which a file may change again without a new
	// modification time, because those can be as coarse.
	changeAgain = time.Second
)

// Files are the files that hold the records of some partitions.
type Files struct {
	FS    vfs.FS
	Dirs  []string // log directories
	Wants func(topic.Partition) bool
}

// Sighting describes how files looked at one moment. The zero value is that of files that
// were not looked at.
type Sighting struct {
	Files []File
	// settled reports whether the files are unchanged if nothing looks different later: none
	// changed just before, and each shows when it does.
	settled bool
	took    time.Duration // how long the opening after it lasted
}

// File is one file of a Sighting.
type File struct {
	Path    string
	Size    int64
	Changed int64 // ns since 1970
}

// look returns how the files look now. It leaves out files that it cannot access.
func (f Files) look() Sighting {
	now := time.Now()
	at := Sighting{settled: true}
	var paths []string
	for _, dir := range f.Dirs {
		paths = append(paths, filepath.Join(dir, wal.JournalFile), filepath.Join(dir, wal.BufferFile))
		partitions, err := f.FS.ReadDir(dir)
		at.settled = at.settled && err == nil
		for _, e := range partitions {
			if tp, err := topic.ParseDir(e.Name()); err != nil || !f.Wants(tp) {
				continue
			}
			logs, err := f.logs(filepath.Join(dir, e.Name()))
			at.settled = at.settled && err == nil
			paths = append(paths, logs...)
		}
	}
	for _, path := range paths {
		info, err := f.FS.Stat(path)
		if err != nil {
			continue
		}
		at.settled = at.settled && now.Sub(info.ModTime()) > changeAgain
		// Writes through a mapping do not change the modification time.
		at.settled = at.settled && filepath.Base(path) != wal.BufferFile
		at.Files = append(at.Files, File{Path: path, Size: info.Size(), Changed: info.ModTime().UnixNano()})
	}
	return at
}

// logs returns the segment files in the directory of a partition.
func (f Files) logs(dir string) (paths []string, err error) {
	entries, err := f.FS.ReadDir(dir)
	for _, e := range entries {
		if n, ok := segment.ParseName(e.Name()); ok && n.Kind == segment.KindLog {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, err
}

// Await waits until the files may hold more than when they were opened. seen is the
// result of Open. It returns the error of the context if that ends first.
func (f Files) Await(ctx context.Context, seen Sighting) error {
	pause := time.NewTimer(max(lookEvery, restFactor*seen.took))
	defer pause.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-pause.C:
		}
		if now := f.look(); !seen.settled || !slices.Equal(now.Files, seen.Files) {
			return nil
		}
		pause.Reset(lookEvery)
	}
}
