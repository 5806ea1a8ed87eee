package store

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/log/bucket"
)

// openWithRecord opens a store on the machine's disk, and adds a record to the topic "a". The store has no
// goroutines, so its files change only in calls.
func openWithRecord(t *testing.T, dir string) *oncelog.Store {
	t.Helper()
	s, err := oncelog.Open(dir, oncelog.Options{Manual: true, Direct: true})
	if err != nil {
		t.Fatal(err)
	}
	if _, exists := s.TopicConfig("a"); !exists {
		err = s.CreateTopic(t.Context(), "a", oncelog.TopicConfig{})
	}
	p, opening := s.NewProducer(t.Context(), oncelog.ProducerOptions{})
	if err := errors.Join(err, opening); err != nil {
		t.Fatal(err)
	}
	_, err = p.Send(t.Context(), "a", oncelog.Message{Value: []byte("apples")})
	if err := errors.Join(err, p.Close(t.Context())); err != nil {
		t.Fatal(err)
	}
	return s
}

func contentsBelow(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		all[path] = string(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// Someone takes the directory of a running store away, and starts another store at the same path.
func TestMovedStore_LeavesSuccessorAlone(t *testing.T) {
	for name, takeAway := range map[string]func(dir string) error{
		"moved":   func(dir string) error { return os.Rename(dir, dir+".old") },
		"removed": os.RemoveAll,
	} {
		t.Run(name, func(t *testing.T) {
			ctx, dir := t.Context(), filepath.Join(t.TempDir(), "data")
			old := openWithRecord(t, dir)
			if err := takeAway(dir); err != nil {
				t.Fatal(err)
			}
			next := openWithRecord(t, dir)
			before := contentsBelow(t, dir)

			a := oncelog.TopicPartition{Topic: "a"}
			for call, err := range map[string]error{
				"DeleteRecords": old.DeleteRecords(ctx, []oncelog.Deletion{{Partition: a, Below: 1}})[0].Err,
				"CreateTopic":   old.CreateTopic(ctx, "b", oncelog.TopicConfig{}),
				"DeleteTopic":   old.DeleteTopic(ctx, "a"),
				"Close":         old.Close(ctx),
			} {
				if err == nil {
					t.Errorf("%s of the old store succeeds", call)
				}
				if code := errorcode.Of(err); code == errorcode.Unknown {
					t.Errorf("%s has no Kafka error code for %v", call, err)
				}
			}
			if !maps.Equal(contentsBelow(t, dir), before) {
				t.Error("the old store has changed the files of the new one")
			}
			if err := next.Close(ctx); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestMovedStore_LockFileAloneMayGo(t *testing.T) {
	dir := t.TempDir()
	s := openWithRecord(t, dir)
	err := os.Remove(filepath.Join(dir, ".lock"))
	if err := errors.Join(err, s.CreateTopic(t.Context(), "b", oncelog.TopicConfig{}), s.Close(t.Context())); err != nil {
		t.Fatal(err)
	}
}

// watchedBucket calls a function after each upload.
type watchedBucket struct {
	bucket.Bucket
	afterPut func()
}

func (b *watchedBucket) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	defer b.afterPut()
	return b.Bucket.Put(ctx, name, content, size)
}

// The directory is replaced while a restore point is uploaded. The point's token would vouch for records that the
// new directory does not have.
func TestMovedStore_WritesNoToken(t *testing.T) {
	ctx, dir := t.Context(), filepath.Join(t.TempDir(), "data")
	b := &watchedBucket{Bucket: membucket.New(), afterPut: func() {}}
	s, err := oncelog.Open(dir, oncelog.Options{Manual: true, Direct: true, Tier: oncelog.TierOptions{Bucket: b}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(context.Background())
	wantIs(t, errors.Join(s.CreateTopic(ctx, "t", oncelog.TopicConfig{}), s.SyncTier(ctx)), nil)
	mustAppend(t, s, partition(0), "apples")
	b.afterPut = sync.OnceFunc(func() { wantIs(t, errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o755)), nil) })
	_ = s.SyncTier(ctx) // The point may be written or not.
	for path := range contentsBelow(t, dir) {
		t.Errorf("the store has written %s", path)
	}
}
