package log

import (
	"context"
	"io/fs"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
)

// The bubble also shows that Close ends all goroutines.
func TestOpen_WorksInBackground(t *testing.T) {
	synctest.Test(t, func(bubble *testing.T) {
		size := int64(len(numbered(0)))
		t := &lone{T: bubble, opener: Open, mem: vfs.NewMem(), config: Config{SegmentBytes: 10 * size, Delete: true, RetentionBytes: 15 * size}}
		l := t.fill(t.open(), 35)
		time.Sleep(31 * time.Second)
		synctest.Wait()
		t.want(l, 20, 35)

		t.fill(l, 37)
		time.Sleep(31 * time.Second)
		synctest.Wait()
		t.losePower()
		t.close(l)
		t.damageRecord(36)
		t.wantDamage()
	})
}

func TestOpen_AppendsShareFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writers, each = 32, 10
		l, err := Open("d", Options{FS: slowSyncs{vfs.NewMem()}})
		if err != nil {
			t.Fatal(err)
		}
		var group sync.WaitGroup
		for range writers {
			group.Go(func() {
				for range each {
					if _, err := l.Append(context.Background(), numbered(0), AppendOptions{}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		group.Wait()
		if flushes := l.Metrics().Flushes; flushes > 3*each {
			t.Errorf("%d appends have taken %d flushes", writers*each, flushes)
		}
		if _, err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// slowSyncs is a file system whose syncs of data take a millisecond.
type slowSyncs struct{ vfs.FS }

func (s slowSyncs) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := s.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return slowlySynced{f}, nil
}

type slowlySynced struct{ vfs.File }

func (f slowlySynced) Datasync() error {
	time.Sleep(time.Millisecond)
	return f.File.Datasync()
}
