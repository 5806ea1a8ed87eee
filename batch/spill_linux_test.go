package batch

import (
	"bytes"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/oncelog/oncelog/internal/basics/spill"
)

// TestRecords_BeyondTheMemory: records that do not fit into the memory of the process are read outside the heap. If
// no file can be created for them, they are still read.
func TestRecords_BeyondTheMemory(t *testing.T) {
	value := bytes.Repeat([]byte("0123456789abcdef"), 2<<20)
	for _, codec := range []Codec{CodecGzip, CodecSnappy, CodecLZ4, CodecZstd} {
		var w Builder
		o := Plain
		o.Codec = codec
		w.Reset(nil, o)
		w.Add(1, nil, value)
		b, err := w.Finish()
		if err != nil {
			t.Fatal(err)
		}
		allocated := func(dir string) uint64 {
			defer spill.Limit(dir, 1<<20)()
			lastLarge.Store(nil)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			var records Records
			defer records.Close()
			if records.Reset(b); !records.Next() || !bytes.Equal(records.Record().Value, value) {
				t.Errorf("%v: the record is not read: %v", codec, records.Err())
			}
			runtime.ReadMemStats(&after)
			return after.TotalAlloc - before.TotalAlloc
		}
		dir := t.TempDir()
		if with, without := allocated(dir), allocated(filepath.Join(dir, "absent")); with >= 32<<20 || without < 32<<20 {
			t.Errorf("%v: 32 MiB of records take %d MiB of the heap with a file, and %d MiB without", codec, with>>20, without>>20)
		}
	}
}
