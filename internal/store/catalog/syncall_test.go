package catalog

import (
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// forgetful is a file system on which a write has failed, and whose SyncAll does not report that
// because another program has seen the error first. Only the descriptor of the lock still reports it, once.
type forgetful struct{ *faultfs.FS }

func (f forgetful) Lock(name string) (io.Closer, error) {
	lock, err := f.FS.Lock(name)
	return &earlyDescriptor{Closer: lock}, err
}

type earlyDescriptor struct {
	io.Closer
	reported atomic.Bool
}

func (d *earlyDescriptor) FailedWrite([]string) error {
	if d.reported.Swap(true) {
		return nil
	}
	return syscall.EIO
}

// TestSyncTogether_EarlierWriteError checks that the directory of each partition is synced by itself
// after such an error, once with its topic id and once with its segment, also for later topics.
func TestSyncTogether_EarlierWriteError(t *testing.T) {
	var synced atomic.Int64
	c := mustOpen(t, on(forgetful{faultfs.New(newMem(t), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.SyncDir && strings.Contains(op.Name, "-") {
			synced.Add(1)
		}
		return nil
	}})}))
	for _, name := range []string{"a", "b"} {
		mustCreate(t, c, name, TopicConfig{Partitions: togetherMin})
		if n := synced.Swap(0); n < 2*togetherMin {
			t.Errorf("topic %s: %d syncs for the directories of %d partitions", name, n, togetherMin)
		}
	}
}
