package cleaner_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/spill"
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
