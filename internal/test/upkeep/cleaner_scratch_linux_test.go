package upkeep

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/spill"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestCompact_BatchBeyondTheMemory: a batch that does not fit into memory is cleaned in files. Without them, the
// cleaning fails, but not as damage.
func TestCompact_BatchBeyondTheMemory(t *testing.T) {
	for _, codec := range []batch.Codec{batch.CodecNone, batch.CodecZstd} {
		r := newRig(t, oncelog.TopicConfig{}, func(r *rig) { direct(r); r.codec = codec })
		r.write(plain, "a=1", "a=2", "deleted", "large="+strings.Repeat("x", 9<<20))
		dir := filepath.Join(t.TempDir(), "later")
		t.Cleanup(spill.Limit(dir, 1<<20))
		_, err := r.Compact(t.Context(), r.log().Partition(), oncelog.CompactOptions{Active: true})
		if !errors.Is(err, fs.ErrNotExist) || errors.Is(err, oncelog.ErrCorrupt) {
			t.Fatalf("%v: without a directory for the files, the error is %v", codec, err)
		}
		must(t, os.Mkdir(dir, 0o700))
		r.compact()
		if got, err := read(t.Context(), r.Store, oncelog.ReadCommitted); err != nil || !slices.Equal(got, newest(r.committed, true)) {
			t.Fatalf("%v: %d records, %v", codec, len(got), err)
		}
		maps, err := os.ReadFile("/proc/self/maps")
		if err != nil || strings.Contains(string(maps), dir) {
			t.Errorf("%v: a file is still mapped; %v", codec, err)
		}
	}
}

// TestCompact_TemporaryFileFails: if the file of a large batch fails while the replacement is written, the cleaning
// fails without damage, and the next one succeeds.
func TestCompact_TemporaryFileFails(t *testing.T) {
	var pipe [2]int
	must(t, unix.Pipe(pipe[:]))
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	for _, c := range []struct {
		name string
		fail func(fd int) error
	}{
		{"write-back", func(fd int) error { return unix.Dup3(pipe[0], fd, 0) }}, // The query for errors then returns one.
		{"fault", func(fd int) error { return unix.Ftruncate(fd, 0) }},
	} {
		dir := t.TempDir()
		t.Cleanup(spill.Limit(dir, 1<<20))
		var failing atomic.Bool
		plan := faultfs.Plan{Hook: func(op faultfs.Op) (err error) {
			if failing.Load() && op.Kind != faultfs.Write && strings.HasSuffix(op.Name, ".cleaned") {
				for _, fd := range openIn(dir) {
					err = errors.Join(err, c.fail(fd))
				}
			}
			return err
		}}
		r := newRig(t, oncelog.TopicConfig{}, func(r *rig) {
			direct(r)
			r.codec, r.options.FS = batch.CodecZstd, faultfs.New(r.mem, plan)
		})
		r.write(plain, "a=1", "a=2", "large="+strings.Repeat("x", 9<<20))
		failing.Store(true)
		_, err := r.Compact(t.Context(), r.log().Partition(), oncelog.CompactOptions{Active: true})
		if err == nil || errors.Is(err, oncelog.ErrCorrupt) {
			t.Errorf("%s: the error is %v", c.name, err)
		}
		failing.Store(false)
		r.compact()
		if got, err := read(t.Context(), r.Store, oncelog.ReadCommitted); err != nil || !slices.Equal(got, newest(r.committed, true)) {
			t.Fatalf("%s: %d records, %v", c.name, len(got), err)
		}
	}
}

// openIn returns the descriptors of the open files of a directory.
func openIn(dir string) (fds []int) {
	all, _ := filepath.Glob("/proc/self/fd/*")
	for _, path := range all {
		if target, _ := os.Readlink(path); strings.HasPrefix(target, dir+"/") {
			fd, _ := strconv.Atoi(filepath.Base(path))
			fds = append(fds, fd)
		}
	}
	return fds
}
