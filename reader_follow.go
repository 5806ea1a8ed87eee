package oncelog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/follow"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// followed is the newest view of the directory that a reader of a read-only store has. A
// read-only store shows its directory as of one moment, so the reader opens the directory again
// to see what another process has appended since. The zero value is the view of the reader's
// store.
type followed struct {
	store *Store
	seen  follow.Sighting // state of the files before store was opened
}

// view returns the store from which the reader reads. After the reader's store is closed, it
// returns that one, which returns ErrClosed.
func (r *Reader) view() *Store {
	if r.followed.store != nil && r.store.catalog.Background().Err() == nil {
		return r.followed.store
	}
	return r.store
}

// unguardedView returns the view for a method that does not hold the guard.
func (r *Reader) unguardedView() *Store {
	r.guard.closeMu.Lock() // Close on another goroutine changes the view.
	defer r.guard.closeMu.Unlock()
	return r.view()
}

// await does the same as Store.Fetch without a time limit, for a read-only store. It returns
// once another process has appended something, or with an error.
func (r *Reader) await(ctx context.Context, o FetchOptions) ([]FetchResult, error) {
	open, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.store.catalog.Background(), cancel)()
	defer context.AfterFunc(r.closing, cancel)()
	results, err := r.awaitAppends(open, o)
	if err != nil && r.closed.Load() {
		return nil, errReaderClosed
	}
	if err != nil && ctx.Err() == nil && open.Err() != nil {
		err = fmt.Errorf("read: the store: %w", ErrClosed)
	}
	return results, err
}

func (r *Reader) awaitAppends(ctx context.Context, o FetchOptions) ([]FetchResult, error) {
	for {
		results, err := r.fetchView(ctx, o)
		if err != nil || slices.ContainsFunc(results, endsWait) {
			return results, err
		}
		err = r.files().Await(ctx, r.followed.seen)
		closeAll(results)
		if err == nil {
			err = r.reopen(ctx)
		}
		if err == nil {
			err = r.followTopic(ctx)
		}
		if err != nil {
			return nil, err
		}
		r.askAll()
		o.Results = results
	}
}

// fetchView fetches from the view of the reader. A read-only store is opened again if another
// process has deleted or compacted a segment.
func (r *Reader) fetchView(ctx context.Context, o FetchOptions) ([]FetchResult, error) {
	for try := 0; ; try++ {
		results, err := r.view().Fetch(ctx, r.asked, o)
		r.refuseOutdated(results)
		if err != nil || !r.store.options.ReadOnly || try == follow.Tries || !slices.ContainsFunc(results, isRemoved) {
			return results, err
		}
		closeAll(results)
		if err := r.reopen(ctx); err != nil {
			return nil, err
		}
		o.Results = results
	}
}

// isRemoved reports whether a segment was removed by another process since the directory was
// opened, or was moved to the bucket while it was opened.
func isRemoved(f FetchResult) bool {
	_, unrecorded := f.Err.(*log.RemoteError)
	return unrecorded || errors.Is(f.Err, fs.ErrNotExist)
}

// files returns the files with the reader's records.
func (r *Reader) files() follow.Files {
	fsys := r.store.options.FS
	if fsys == nil {
		fsys = vfs.Machine()
	}
	wants := func(tp topic.Partition) bool { return r.find(tp) != nil }
	if name := r.options.Topic; name != "" { // It may have new partitions.
		wants = func(tp topic.Partition) bool { return tp.Topic == name }
	}
	return follow.Files{FS: fsys, Dirs: []string{r.store.catalog.Dir()}, Wants: wants}
}

// reopen opens the directory again and replaces the view of the reader. It loads only the
// reader's partitions, the transaction log, which shows what is committed, and the record of what is
// in the bucket.
func (r *Reader) reopen(ctx context.Context) error {
	files := r.files()
	whole := map[topic.Partition]int64{}
	for _, s := range r.sources {
		if l, err := r.view().catalog.Partition(s.TopicPartition); err == nil {
			whole[s.TopicPartition] = l.Frontiers().LogEnd
		}
	}
	o := r.store.options
	o.Events, o.Transactions.Events, o.Logger = nil, nil, nil // they were reported when the store was opened
	type opened struct {
		followed
		err error
	}
	done := make(chan opened)
	go func() { // ends with the last call of the file system
		var s opened
		s.seen, s.err = files.Open(func(string) map[topic.Partition]int64 { return whole }, func(dir string, fsys vfs.FS) (_ bool, err error) {
			o.FS = follow.Some(fsys, dir, func(tp topic.Partition) bool {
				return tp.Topic == topic.TransactionState || tp.Topic == storage.TierState || files.Wants(tp)
			})
			s.store, err = Open(dir, o)
			return err == nil, err
		})
		select {
		case done <- s:
		case <-ctx.Done():
			if s.store != nil {
				_ = s.store.Close(context.Background()) // only read
			}
		}
	}()
	select {
	case s := <-done:
		if s.err != nil {
			return fmt.Errorf("read what was appended since: %w", s.err)
		}
		r.closeView()
		r.followed = s.followed
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// closeView closes the store that reopen opened, if any.
func (r *Reader) closeView() {
	if r.followed.store != nil {
		_ = r.followed.store.Close(context.Background()) // only read
		r.followed = followed{}
	}
}
