//go:build !race

package upkeep

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// residentMiB returns a field of the status of the process.
func residentMiB(t *testing.T, field string) (kib int) {
	status, err := os.ReadFile("/proc/self/status")
	must(t, err)
	_, rest, _ := strings.Cut(string(status), field+":")
	_, err = fmt.Sscan(rest, &kib)
	must(t, err)
	return kib >> 10
}

// TestCompact_MemoryOfLargeBatches takes batches through all stages: the first stays and is read
// again, the second loses a record, gets a horizon and is compressed.
func TestCompact_MemoryOfLargeBatches(t *testing.T) {
	sample.Slow(t)
	const batchMiB, restMiB = 12, 10
	noise := make([]byte, batchMiB<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // does not fail
	for _, codec := range []batch.Codec{batch.CodecNone, batch.CodecLZ4} {
		t.Chdir(t.TempDir())
		r := newRig(t, oncelog.TopicConfig{}, func(r *rig) { direct(r); r.codec, r.options.FS, r.options.Pread = codec, nil, true })
		r.write(plain, "stays="+string(noise))
		r.write(plain, "a=1", "a=2", "deleted", "changes="+string(noise))
		debug.FreeOSMemory()
		if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0); err != nil { // resets the peak
			t.Skip(err)
		}
		before := residentMiB(t, "VmRSS")
		r.compact()
		took := residentMiB(t, "VmHWM") - before
		if took > 3*batchMiB+restMiB {
			t.Errorf("%v: batches of %d MiB took %d MiB", codec, batchMiB, took)
		}
		must(t, r.Close(t.Context()))
	}
}
