package stress

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
)

// snapshot copies the store during use, opens the copy, and checks its transactions.
func (r *run) snapshot(store *oncelog.Store) error {
	ctx, cancel := within()
	defer cancel()
	dir := r.dir + "-copy"
	if err := store.Snapshot(ctx, dir); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	defer func() {
		if err := removeAll(r.fs, dir); err != nil {
			r.fail(err)
		}
	}()
	backup, err := oncelog.Open(dir, oncelog.Options{FS: r.tuned, MemoryBytes: 2 << 20, JournalBytes: 1 << 20, TailBytes: 256 << 10})
	if err != nil {
		return fmt.Errorf("open a copy: %v", err)
	}
	err = r.checkCopy(backup)
	if e := backup.Close(context.Background()); err == nil {
		err = e
	}
	if err != nil {
		return fmt.Errorf("a copy: %v", err)
	}
	return nil
}

// checkCopy checks that each transaction is in all partitions, with its offset committed, or in
// none. Nothing else may use the store.
func (r *run) checkCopy(store *oncelog.Store) error {
	ctx := context.Background()
	for _, a := range r.transactors { // an ongoing transaction hides later ones
		if _, err := store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: a.id}); err != nil {
			return err
		}
	}
	if err := store.Sync(ctx); err != nil {
		return err
	}
	if _, err := readTable(store); err != nil {
		return err
	}
	partitions, newest := map[string]int{}, map[string]int64{}
	err := read(store, oncelog.ReaderOptions{Topic: moved, Isolation: oncelog.ReadCommitted}, func(record *oncelog.Record) error {
		id := string(record.Key)
		partitions[id+" "+string(record.Value)]++
		n, err := strconv.ParseInt(string(record.Value), 10, 64)
		newest[id] = max(newest[id], n)
		return err
	})
	if err != nil {
		return err
	}
	for transaction, n := range partitions {
		if n != width {
			return fmt.Errorf("transaction %s is in %d of %d partitions", transaction, n, width)
		}
	}
	for id, n := range newest {
		committed, err := store.Groups().Fetch(ctx, nil, id, []oncelog.TopicPartition{{Topic: moved}}, true)
		if err != nil {
			return err
		}
		if committed[0].Offset != n {
			return fmt.Errorf("%s committed offset %d with transaction %d", id, committed[0].Offset, n)
		}
	}
	return nil
}

func removeAll(fs vfs.FS, name string) error {
	entries, err := fs.ReadDir(name)
	if err != nil {
		return err
	}
	for _, e := range entries {
		path := filepath.Join(name, e.Name())
		if e.IsDir() {
			err = removeAll(fs, path)
		} else {
			err = fs.Remove(path)
		}
		if err != nil {
			return err
		}
	}
	return fs.Remove(name)
}
