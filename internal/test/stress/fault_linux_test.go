package stress

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestFailPages_SparesCopies injects the faults of the stress test during a scan of the store, and
// during a scan of its copy, which is in the same file system and shares its sealed segments.
func TestFailPages_SparesCopies(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	r := newRun(vfs.NewMem(), "data")
	open := func(dir string) *oncelog.Store {
		store, err := oncelog.Open(dir, oncelog.Options{FS: r.fs, SegmentBytes: 256 << 10, JournalBytes: 1 << 20})
		must(err)
		t.Cleanup(func() { must(store.Close(context.Background())) })
		return store
	}
	store := open(r.dir)
	must(store.CreateTopic(t.Context(), steady, oncelog.TopicConfig{}))
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(time.Now().UnixMilli(), nil, bytes.Repeat([]byte("v"), 200<<10))
	raw, err := b.Finish()
	must(err)
	for range 2 {
		_, err = store.Append(t.Context(), oncelog.TopicPartition{Topic: steady}, raw, oncelog.AppendOptions{})
		must(err)
	}
	must(store.Snapshot(t.Context(), r.dir+"-copy"))
	scan := func(store *oncelog.Store) error {
		return read(store, oncelog.ReaderOptions{Topic: steady}, func(*oncelog.Record) error {
			r.failPages()
			return nil
		})
	}
	if err := scan(store); !errors.Is(err, oncelog.ErrFault) {
		t.Errorf("the scan of the store returned %v, want a fault", err)
	}
	if err := scan(open(r.dir + "-copy")); err != nil {
		t.Errorf("the scan of the copy returned %v", err)
	}
}
