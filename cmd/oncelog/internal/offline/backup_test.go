package offline

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// cleanedStore is an open store whose cleaner always has a segment to replace.
type cleanedStore struct {
	*oncelog.Store
	t     *testing.T
	fs    vfs.FS
	dir   string
	tries int // of the backup
}

var cleanedPartition = oncelog.TopicPartition{Topic: "t"}

func openCleaned(t *testing.T, fsys vfs.FS, dir string) *cleanedStore {
	c := &cleanedStore{t: t, fs: fsys, dir: dir}
	c.open()
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	if err := errors.Join(c.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}), c.fill()); err != nil {
		t.Fatal(err)
	}
	return c
}

// fill adds segments below the recovery point, which a backup does not open before it copies them.
func (c *cleanedStore) fill() error {
	defer c.open()
	return errors.Join(c.write(), c.write(), c.write(), c.Close(c.t.Context()))
}

func (c *cleanedStore) open() {
	var err error
	if c.Store, err = oncelog.Open(c.dir, oncelog.Options{FS: c.fs, Direct: true, Compaction: oncelog.CompactionOptions{Disabled: true}}); err != nil {
		c.t.Fatal(err)
	}
}

// write adds a segment with the only key.
func (c *cleanedStore) write() error {
	l, err := owner.Inside(c.Store).Log(cleanedPartition)
	if err != nil {
		return err
	}
	var b batch.Builder
	b.Reset(nil, batch.BuilderOptions{Producer: batch.NoProducer, BaseSequence: batch.None, BaseOffset: l.Frontiers().LogEnd})
	b.Add(time.Now().UnixMilli(), []byte("key"), []byte("value"))
	raw, err := b.Finish()
	if err == nil {
		_, err = l.AppendReplica(c.t.Context(), raw, log.ReplicaOptions{})
	}
	return errors.Join(err, l.Roll())
}

func (c *cleanedStore) compact(ctx context.Context) error {
	_, err := c.Compact(ctx, cleanedPartition, oncelog.CompactOptions{})
	return err
}

// backup calls meanwhile in each try, after the directory was listed.
func (c *cleanedStore) backup(meanwhile func()) ([]catalog.SnapshotPartition, error) {
	b := &backup{dir: c.dir, to: c.dir + "-copy"}
	b.Stderr = io.Discard
	b.watch.progress = &ui.Progress{}
	b.fs = faultfs.New(c.fs, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Mkdir && strings.HasSuffix(op.Name, catalog.PartialSuffix) {
			c.tries++
			meanwhile()
		}
		return nil
	}})
	return b.copy(c.t.Context())
}

func TestBackup_CleanerWaits(t *testing.T) {
	c := openCleaned(t, vfs.Machine(), filepath.Join(t.TempDir(), "d"))
	if loan, err := vfs.Borrow(c.fs, c.dir); errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	} else if err == nil {
		loan.Close()
	}
	cleaned := make(chan error, 1)
	made, err := c.backup(func() {
		if c.tries > 1 {
			return
		}
		go func() { cleaned <- c.compact(t.Context()) }()
		select {
		case err := <-cleaned:
			cleaned <- errors.Join(errors.New("it has ended during the backup"), err)
		case <-time.After(500 * time.Millisecond):
		}
	})
	if err != nil || c.tries != 1 || made[0].LogEnd != 3 {
		t.Errorf("%+v, %v after %d tries", made, err, c.tries)
	}
	if err := <-cleaned; err != nil {
		t.Errorf("the cleaning: %v", err)
	}
}

// TestBackup_CleanerDoesNotWait has a file system without locks on directories.
func TestBackup_CleanerDoesNotWait(t *testing.T) {
	for _, cleanings := range []int{3, 1000} {
		c := openCleaned(t, vfs.NewMem(), "/d")
		made, err := c.backup(func() {
			if c.tries <= cleanings {
				if err := errors.Join(c.compact(t.Context()), c.fill()); err != nil {
					t.Error(err)
				}
			}
		})
		left, _ := c.fs.ReadDir("/")
		if cleanings == 3 && (err != nil || c.tries != 4 || made[0].LogEnd != 12) {
			t.Errorf("%+v, %v after %d tries", made, err, c.tries)
		}
		if cleanings > 3 && (err == nil || !strings.Contains(err.Error(), "turn its cleaner off") || len(left) != 1) {
			t.Errorf("%v after %d tries, which leave %v", err, c.tries, left)
		}
	}
}
