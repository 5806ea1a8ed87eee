package log

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestAppend_NoDescriptorLeft runs appends, rolls and checkpoints while no file can be opened
// and no directory synced. They may fail, but once there are descriptors again the log
// continues, with everything that was acknowledged.
func TestAppend_NoDescriptorLeft(t *testing.T) {
	for _, value := range []string{"small", strings.Repeat("large", 70_000)} {
		eitherWay(t, Config{SegmentBytes: 1 << 20}, func(t *testing.T, b *bed) {
			faults := faultfs.New(b.fs, faultfs.Plan{})
			_, err := b.l.Close(t.Context())
			succeed(t, err)
			b.o.FS = faults
			if b.o.host.Files == nil {
				b.o.host.Files = segment.NewFiles(100, 100)
			}
			b.open()
			var acknowledged []int64
			failures := 0
			try := func(err error) {
				t.Helper()
				if err != nil && !errors.Is(err, syscall.EMFILE) || errors.Is(err, ErrLatched) {
					t.Fatal(err)
				}
				if err != nil {
					failures++
				}
			}
			for round := range 6 {
				acknowledged = append(acknowledged, b.append(plain(1, value)).BaseOffset)
				faults.SetPlan(faultfs.FailFrom(round%3, syscall.EMFILE, faultfs.Open, faultfs.SyncDir))
				b.o.host.Files.Relieve(syscall.EMFILE)
				for range 2 {
					a, err := b.l.Append(t.Context(), plain(1, value), AppendOptions{})
					if try(err); err == nil {
						acknowledged = append(acknowledged, a.BaseOffset)
					}
					try(b.l.Roll())
					try(second(b.l.Checkpoint(t.Context())))
				}
				faults.SetPlan(faultfs.Plan{})
			}
			if failures == 0 {
				t.Error("nothing lacked a descriptor")
			}
			if err := b.l.Failed(); err != nil {
				t.Fatal(err)
			}
			acknowledged = append(acknowledged, b.append(plain(1, value)).BaseOffset)
			b.reopen()
			stored := b.read(0, ReadOptions{})
			for _, offset := range acknowledged {
				if !slices.Contains(stored, offset) {
					t.Errorf("offset %d was acknowledged, stored are %v", offset, stored)
				}
			}
		})
	}
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
