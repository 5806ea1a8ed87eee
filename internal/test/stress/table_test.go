package stress

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/replace"
)

const (
	table     = "table" // a topic that is compacted most of the time
	tableKeys = 100     // more than the cleaner's map has room for
	deleted   = ""      // stands for a tombstone
	rejected  = "aborted"
)

var tableConfig = oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, SegmentBytes: 16 << 10, TombstoneAge: 20 * time.Millisecond, DirtyRatioMin: 0.01}

// updater is the only client that writes to the table.
type updater struct {
	next     int
	store    *oncelog.Store
	producer *oncelog.Producer
	values   map[string][]string // what each key may have: several after a commit of unknown outcome
}

// step commits or aborts some updates. Then it reads the table, while the cleaner works on it.
func (u *updater) step(store *oncelog.Store) error {
	ctx := context.Background()
	if u.store != store {
		p, err := store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: table})
		if err != nil {
			return err
		}
		u.store, u.producer = store, p
	}
	abort, updates := rand.IntN(4) == 0, map[string]string{}
	err := u.producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		for range 20 {
			u.next++
			m := oncelog.Message{Key: []byte(strconv.Itoa(rand.IntN(tableKeys))), Value: fmt.Appendf(nil, "%-200d", u.next)}
			if abort {
				m.Value = []byte(rejected)
			} else if rand.IntN(8) == 0 {
				m.Value = nil
			}
			if _, err := tx.Send(ctx, table, m); err != nil {
				return err
			}
			updates[string(m.Key)] = strings.TrimSpace(string(m.Value))
		}
		if abort {
			return errors.Join(u.producer.Flush(ctx), errAbort)
		}
		return nil
	})
	for key, value := range updates {
		if err == nil {
			u.values[key] = []string{value}
		} else if !abort {
			u.values[key] = append(u.may(key), value)
		}
	}
	if err != nil && !errors.Is(err, errAbort) {
		u.store = nil
		return err
	}
	return u.check(store, true)
}

func (u *updater) may(key string) []string {
	if values, ok := u.values[key]; ok {
		return values
	}
	return []string{deleted}
}

// check compares the table with what was committed. While the cleaner runs, a reader that takes
// longer than the age of tombstones may miss one.
func (u *updater) check(store *oncelog.Store, cleaning bool) error {
	begin := time.Now()
	got, err := readTable(store)
	if err != nil {
		return err
	}
	slow := cleaning && time.Since(begin) > tableConfig.TombstoneAge/2
	for _, key := range slices.Concat(slices.Collect(maps.Keys(got)), slices.Collect(maps.Keys(u.values))) {
		if may := u.may(key); !slices.Contains(may, got[key]) && !(slow && slices.Contains(may, deleted)) {
			return fmt.Errorf("key %s of the table has %q, want one of %q", key, got[key], may)
		}
	}
	return nil
}

// readTable returns the newest committed value of each key.
func readTable(store *oncelog.Store) (map[string]string, error) {
	got, last := map[string]string{}, int64(-1)
	return got, read(store, oncelog.ReaderOptions{Topic: table, Isolation: oncelog.ReadCommitted}, func(r *oncelog.Record) error {
		if r.Offset <= last || string(r.Value) == rejected {
			return fmt.Errorf("the table has %q after offset %d", r.Value, last)
		}
		got[string(r.Key)], last = strings.TrimSpace(string(r.Value)), r.Offset
		return nil
	})
}

// compact runs the cleaner beside its own goroutine, changes the policy of the table, or reads it.
func compact(store *oncelog.Store) error {
	ctx, cancel := within()
	defer cancel()
	tp := oncelog.TopicPartition{Topic: table}
	if status, err := store.Compaction(tp); err != nil || status.Err != nil {
		return errors.Join(err, status.Err)
	}
	switch rand.IntN(8) {
	case 0:
		return store.ChangeTopic(ctx, table, replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, SegmentBytes: tableConfig.SegmentBytes}))
	case 1, 2, 3:
		return store.ChangeTopic(ctx, table, replace.With(tableConfig))
	case 4, 5:
		_, err := readTable(store)
		return err
	}
	_, err := store.Compact(ctx, tp, oncelog.CompactOptions{Active: rand.IntN(2) == 0, DryRun: rand.IntN(4) == 0})
	if errors.Is(err, oncelog.ErrNotCompacted) {
		return nil
	}
	return err
}

// checkTable compacts the table of a store that nothing else uses. At most one record of each key
// may be left, which is its newest.
func (r *run) checkTable(store *oncelog.Store) error {
	ctx := context.Background()
	if _, err := store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: table}); err != nil { // ends its transaction
		return err
	}
	if err := errors.Join(store.Sync(ctx), store.ChangeTopic(ctx, table, replace.With(tableConfig))); err != nil {
		return err
	}
	if _, err := store.Compact(ctx, oncelog.TopicPartition{Topic: table}, oncelog.CompactOptions{Active: true}); err != nil {
		return err
	}
	seen := map[string]bool{}
	err := read(store, oncelog.ReaderOptions{Topic: table}, func(record *oncelog.Record) error {
		if seen[string(record.Key)] {
			return fmt.Errorf("a second record of key %s after compaction", record.Key)
		}
		seen[string(record.Key)] = true
		return nil
	})
	return errors.Join(err, r.updater.check(store, false))
}
