package store

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/partition/wal/buffer"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestAppend_BoundarySizes appends batches on both sides of the sizes at which they take another path with the default
// options, up to the largest that is allowed. Random workloads hardly ever draw these sizes.
func TestAppend_BoundarySizes(t *testing.T) {
	sample.Slow(t)
	for _, level := range []oncelog.Durability{oncelog.DurabilityFsync, oncelog.DurabilityOS} {
		t.Run(level.String(), func(t *testing.T) {
			disk := oncelog.NewMemFS()
			s := must(oncelog.Open("data", oncelog.Options{FS: disk, Durability: level}))
			defer func() { check(s.Close(t.Context())) }()
			check(s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{}))
			var want, got [][]byte
			for _, size := range []int{wal.LargeBytes - 1, wal.LargeBytes, wal.LargeBytes + 1, batch.DefaultSizeMax, buffer.ChunkBytesMax, buffer.ChunkBytesMax + 1} {
				b, value := batchOfSize(size)
				if len(b) != size {
					t.Fatalf("the batch has %d bytes, want %d", len(b), size)
				}
				must(s.Append(t.Context(), partition(0), b, oncelog.AppendOptions{}))
				want = append(want, value)
			}
			if level == oncelog.DurabilityOS {
				check(s.Sync(t.Context()))
			}
			after := must(oncelog.Open("data", oncelog.Options{FS: disk.CrashClone(vfs.CrashOptions{})}))
			defer func() { check(after.Close(t.Context())) }()
			for r, err := range newReader(t, after, oncelog.ReaderOptions{Topic: "t"}).Records(t.Context()) {
				check(err)
				got = append(got, bytes.Clone(r.Value))
			}
			if !slices.EqualFunc(got, want, bytes.Equal) {
				t.Errorf("the %d records after a power loss differ from the %d that were appended", len(got), len(want))
			}
		})
	}
}

// batchOfSize returns a batch with one record, and the value of that record. size must be between 16 KiB and the limit.
func batchOfSize(size int) (batch.Batch, []byte) {
	const recordOverhead = 11
	value := bytes.Repeat([]byte{byte(1 + size%251)}, size-batch.HeaderSize-recordOverhead)
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(time.Now().UnixMilli(), nil, value)
	return must(b.Finish()), value
}
