package kernel

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
)

// mountBtrfs mounts a new btrfs until the test ends, or skips the test if the machine has none.
func mountBtrfs(t *testing.T) (dir string) {
	if !*runFlag {
		t.Skip("make kernels runs it")
	}
	image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
	check(t, os.WriteFile(image, nil, 0o600))
	check(t, os.Truncate(image, 1<<30))
	for _, line := range [][]string{{"mkfs.btrfs", "-q", image}, {"mount", "-o", "loop", image, dir}} {
		if out, err := exec.Command(line[0], line[1:]...).CombinedOutput(); err != nil {
			t.Skipf("btrfs is not available: %s: %v: %s", line[0], err, out)
		}
	}
	t.Cleanup(func() { check(t, unix.Unmount(dir, 0)) })
	return dir
}

// freeAfterSync returns the free space of a file system that has written everything.
func freeAfterSync(t *testing.T, dir string) int64 {
	f, err := os.Open(dir)
	check(t, err)
	check(t, unix.Syncfs(int(f.Fd())))
	check(t, f.Close())
	free, _ := vfs.Space(vfs.Machine(), dir)
	return free
}

// The sizes of the files prove nothing on btrfs, which keeps a whole extent while a file uses a part of it.
func TestBtrfs_QuietPartitionFreesItsSpace(t *testing.T) {
	dir := mountBtrfs(t)
	s, err := oncelog.Open(filepath.Join(dir, "data"), oncelog.Options{Direct: true, Durability: oncelog.DurabilityOS})
	check(t, err)
	t.Cleanup(func() { check(t, s.Close(context.Background())) })
	check(t, s.CreateTopic(t.Context(), topic, oncelog.TopicConfig{}))
	before := freeAfterSync(t, dir)

	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(time.Now().UnixMilli(), nil, make([]byte, 100<<10))
	raw, err := b.Finish()
	check(t, err)
	unused := func() int64 { return before - freeAfterSync(t, dir) - s.Metrics().Bytes }
	for s.Metrics().Bytes < 16<<20 || unused() < 12<<20 { // until the segment has a large step
		for range 10 {
			_, err := s.Append(t.Context(), oncelog.TopicPartition{Topic: topic}, raw, oncelog.AppendOptions{})
			check(t, err)
		}
	}
	for range 20 {
		_, err := s.Append(t.Context(), oncelog.TopicPartition{Topic: topic}, raw, oncelog.AppendOptions{})
		check(t, err)
	}
	for deadline := time.Now().Add(time.Minute); unused() >= 3<<20; time.Sleep(time.Second) {
		if time.Now().After(deadline) {
			t.Fatalf("the quiet partition takes %d bytes more than its records", unused())
		}
	}
}
