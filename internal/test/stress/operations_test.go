package stress

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/log"
)

// operations returns the operations that run concurrently with the writers, each on its own
// goroutine.
func (r *run) operations(store *oncelog.Store) map[string]func() error {
	all := map[string]func() error{
		"fetch":           func() error { return fetch(store, oncelog.ReadUncommitted) },
		"fetch committed": func() error { return fetch(store, oncelog.ReadCommitted) },
		"slow view":       func() error { return slowView(store) },
		"follow":          func() error { return follow(store) },
		"delete records":  func() error { return deleteRecords(store) },
		"truncate":        func() error { return truncate(store) },
		"alter topic":     func() error { return alter(store) },
		"checkpoint":      func() error { return checkpoint(store) },
		"reopen":          func() error { return r.reopen(store) },
		"topics":          func() error { return shortLived(store) },
		"groups":          func() error { return groups(store) },
		"snapshot":        func() error { return r.snapshot(store) },
		"update table":    func() error { return r.updater.step(store) },
		"compact":         func() error { return compact(store) },
	}
	if r.mem != nil {
		all["scan with a fault"] = func() error { return r.scanWithFault(store) }
	} else {
		all["slow socket"] = func() error { return r.slowSocket(store) }
	}
	for _, a := range r.transactors {
		all[a.id] = func() error { return a.step(store) }
	}
	for _, p := range r.producers {
		all[p.name] = func() error { return p.step(store) }
	}
	return all
}

// choose returns a random partition of one of the topics.
func choose(names ...string) oncelog.TopicPartition {
	name := names[rand.IntN(len(names))]
	for _, t := range topics {
		if t.name == name {
			return oncelog.TopicPartition{Topic: name, Index: int32(rand.IntN(t.partitions))}
		}
	}
	return oncelog.TopicPartition{Topic: name}
}

// fetch fetches near the end of some partitions, and sometimes waits for new records.
func fetch(store *oncelog.Store, isolation oncelog.Isolation) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	var requests []oncelog.FetchRequest
	for range 4 {
		tp := choose(steady, altered, mapped, cut, moved)
		l, err := owner.Inside(store).Log(tp)
		if err != nil {
			return err
		}
		f := l.Frontiers()
		requests = append(requests, oncelog.FetchRequest{TopicPartition: tp, Offset: max(f.LogStart, f.LastStable-rand.Int64N(20))})
	}
	results, err := store.Fetch(ctx, requests, oncelog.FetchOptions{Isolation: isolation, WaitMax: time.Duration(rand.IntN(30)) * time.Millisecond, BytesMin: rand.IntN(100 << 10)})
	if err != nil {
		return err
	}
	for i := range results {
		defer results[i].Close()
		if err := results[i].Err; err != nil {
			return fmt.Errorf("fetch %s: %w", results[i].TopicPartition, err)
		}
	}
	return nil
}

// follow reads new records for a while.
func follow(store *oncelog.Store) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Millisecond)
	defer cancel()
	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: choose(steady, mapped, moved).Topic, Start: oncelog.Latest(), Isolation: oncelog.ReadCommitted})
	if err != nil {
		return err
	}
	defer reader.Close()
	for _, err := range reader.Follow(ctx) {
		if err != nil {
			return err
		}
	}
	return nil
}

func deleteRecords(store *oncelog.Store) error {
	ctx, cancel := within()
	defer cancel()
	l, err := owner.Inside(store).Log(choose(steady, altered, mapped))
	if err != nil {
		return err
	}
	f := l.Frontiers()
	_, err = l.DeleteRecords(ctx, f.LogStart+rand.Int64N(f.HighWatermark-f.LogStart+1)/4)
	return err
}

// truncate removes records that no reader has seen yet. It first appends one without waiting,
// so that there is something to remove.
func truncate(store *oncelog.Store) error {
	ctx, cancel := within()
	defer cancel()
	tp := choose(cut)
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(time.Now().UnixMilli(), nil, nil) // without a value, so that checkPartition ignores it
	raw, err := b.Finish()
	if err != nil {
		return err
	}
	a, err := rig.Append(ctx, store, tp, raw, oncelog.AppendOptions{NoWait: true})
	if err != nil {
		return err
	}
	l, err := owner.Inside(store).Log(tp)
	if err != nil {
		return err
	}
	if err := l.Truncate(ctx, a.BaseOffset); !errors.Is(err, log.ErrBelowHighWatermark) && !errors.Is(err, log.ErrNotBatchBoundary) {
		return err
	}
	return nil
}

func alter(store *oncelog.Store) error {
	ctx, cancel := within()
	defer cancel()
	config := oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, Durability: oncelog.DurabilityOS}
	if rand.IntN(2) == 0 {
		config.Durability = oncelog.DurabilityFsync
	}
	return store.ChangeTopic(ctx, []string{altered, moved}[rand.IntN(2)], replace.With(config))
}

// checkpoint runs one of the operations that maintenance runs periodically.
func checkpoint(store *oncelog.Store) error {
	ctx, cancel := within()
	defer cancel()
	l, err := owner.Inside(store).Log(choose(steady, altered, mapped, cut, moved, sent))
	if err != nil {
		return err
	}
	switch rand.IntN(5) {
	case 0:
		_, err = l.Checkpoint(ctx)
	case 1:
		err = l.Roll()
	case 2:
		_, err = l.Retain(ctx)
	case 3:
		err = l.Sync(ctx)
	case 4:
		l.ExpireProducers()
		store.Metrics()
	}
	return err
}

// reopen makes the next write to a log fail, so that the log refuses appends, and opens the
// partition again.
func (r *run) reopen(store *oncelog.Store) error {
	tp := choose(steady, altered, mapped, cut)
	name := filepath.Join(r.dir, tp.String()) + "/"
	r.failing.Store(&name)
	l, err := owner.Inside(store).Log(tp)
	if err == nil {
		_, err = l.Checkpoint(context.Background())
	}
	r.failing.Store(nil)
	if errors.Is(err, oncelog.ErrClosed) {
		return err
	}
	for {
		switch err := store.Reopen(context.Background(), tp); {
		case err != nil:
			return fmt.Errorf("reopen: %w", err)
		case l.Failed() == nil:
			return nil
		}
		if l, err = owner.Inside(store).Log(tp); err != nil {
			return err
		}
	}
}

// shortLived creates a topic, appends to it, and deletes it during an append.
func shortLived(store *oncelog.Store) error {
	ctx := context.Background()
	const name = "short-lived"
	if err := store.CreateTopic(ctx, name, oncelog.TopicConfig{}); err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
		return err
	}
	if err := store.AddPartitions(ctx, name, 2); err != nil && !errors.Is(err, oncelog.ErrInvalidConfig) {
		return err
	}
	ended := make(chan error)
	go func() {
		var b batch.Builder
		b.Reset(nil, batch.Plain)
		b.Add(time.Now().UnixMilli(), nil, nil)
		raw, err := b.Finish()
		for err == nil {
			_, err = store.Append(ctx, oncelog.TopicPartition{Topic: name, Index: 1}, raw, oncelog.AppendOptions{})
		}
		ended <- err
	}()
	time.Sleep(time.Millisecond)
	err := store.DeleteTopic(ctx, name)
	if lost := <-ended; !errors.Is(lost, oncelog.ErrUnknownPartition) && !errors.Is(lost, oncelog.ErrClosed) {
		return fmt.Errorf("append to a topic that is deleted: %w", lost)
	}
	return err
}

func groups(store *oncelog.Store) error {
	ctx, cancel := within()
	defer cancel()
	g, name := store.Groups(), fmt.Sprintf("group-%d", rand.IntN(3))
	tp := choose(steady)
	err := g.Commit(ctx, name, []oncelog.OffsetCommit{oncelog.OffsetOf(tp, rand.Int64N(100))}, oncelog.CommitOptions{})
	if err != nil {
		return err
	}
	if _, err := g.Fetch(ctx, nil, name, []oncelog.TopicPartition{tp}, false); err != nil {
		return err
	}
	if rand.IntN(10) == 0 {
		if err := g.Delete(ctx, name); !errors.Is(err, oncelog.ErrUnknownGroup) {
			return err
		}
	}
	return nil
}
