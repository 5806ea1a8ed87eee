package bench

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

var topicWorks = []scaledWork{
	{"another-topic", "create one more topic", "topic", GrowthConstant, GrowthConstant},
}

// scaleTopics creates more and more topics in one store.
func scaleTopics(ctx context.Context, m *scaleMeter, sizes []int) (err error) {
	dir, err := m.directory()
	if err != nil {
		return err
	}
	s, err := oncelog.Open(dir, m.options())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close(context.Background())) }()
	made := 0
	create := func(until int) error {
		for ; made < until; made++ {
			if err := s.CreateTopic(ctx, fmt.Sprintf("topic-%d", made), oncelog.TopicConfig{}); err != nil {
				return err
			}
		}
		return nil
	}
	for _, n := range sizes {
		if err := create(n - moreTopics); err != nil {
			return err
		}
		if err := m.measure("another-topic", n, n-made, func() error { return create(n) }); err != nil {
			return err
		}
	}
	return nil
}

// moreTopics is the number of topics over which the cost of one is averaged.
const moreTopics = 10

var segmentWorks = []scaledWork{
	{"roll", "append until a partition has that many segments", "segment", GrowthLinear, GrowthLinear},
	{"verify", "verify the partition", "segment", GrowthLinear, GrowthLinear},
}

// scaleSegments fills a partition whose segments have one batch each.
func scaleSegments(ctx context.Context, m *scaleMeter, n int) error {
	dir, err := m.directory()
	if err != nil {
		return err
	}
	o := m.options()
	o.Durability = oncelog.DurabilityOS
	s, err := oncelog.Open(dir, o)
	if err != nil {
		return err
	}
	tp := oncelog.TopicPartition{Topic: topicName}
	err = s.CreateTopic(ctx, topicName, oncelog.TopicConfig{SegmentBytes: 256})
	if err == nil {
		c := Config{RecordBytes: 150, RecordsPerBatch: 1, Producer: Idempotent}
		source := newSource(&c, 1<<32)
		fill := func(segments int) error {
			for range segments {
				if err := source.fill(1); err != nil {
					return err
				}
				if _, err := s.Append(ctx, tp, source.next(), oncelog.AppendOptions{}); err != nil {
					return err
				}
			}
			return nil
		}
		if err = fill(1); err == nil { // the first append creates files of the store
			settle(ctx, m.files.written.Load)
			err = m.measure("roll", n, n, func() error { return fill(n) })
		}
	}
	if err := errors.Join(err, s.Close(context.WithoutCancel(ctx))); err != nil {
		return err
	}
	return m.measure("verify", n, n, func() error {
		o := log.Options{FS: m.files, Dir: filepath.Join(dir, topicName+"-0"), Partition: tp}
		owner.Inside(&o).Host().Clean = true
		report, err := log.Verify(ctx, o, log.VerifyOptions{})
		return errors.Join(err, report.Err())
	})
}

var stateWorks = []scaledWork{
	{"list-transactions", "open read-only and list the transactional ids", "id", GrowthLinear, GrowthLinear},
	{"list-groups", "open read-only and list the groups", "group", GrowthLinear, GrowthLinear},
	{"describe-group", "open read-only and describe one of the groups", "group", GrowthLinear, GrowthConstant},
}

// stateLook is a work on a read-only store with n ids or groups. It returns how many it found.
type stateLook struct {
	work string
	call func(s *oncelog.Store, n int) (int, error)
}

// scaleState creates more and more transactional ids in one store and groups in another, and
// looks at them as a command does.
func scaleState(ctx context.Context, m *scaleMeter, sizes []int) error {
	err := growState(ctx, m, sizes, func(s *oncelog.Store, name string) error {
		_, err := s.Transactions().InitProducerID(ctx, name, txn.InitOptions{})
		return err
	}, stateLook{"list-transactions", func(s *oncelog.Store, _ int) (found int, _ error) {
		for range s.Transactions().All(txn.Filter{}) {
			found++
		}
		return found, nil
	}})
	if err != nil {
		return err
	}
	offsets := []oncelog.OffsetCommit{oncelog.OffsetOf(oncelog.TopicPartition{Topic: topicName}, 0)}
	return growState(ctx, m, sizes, func(s *oncelog.Store, name string) error {
		return s.Groups().Commit(ctx, name, offsets, oncelog.CommitOptions{})
	}, stateLook{"list-groups", func(s *oncelog.Store, _ int) (int, error) {
		all, err := s.Groups().List(ctx)
		return len(all), err
	}}, stateLook{"describe-group", func(s *oncelog.Store, n int) (int, error) {
		_, err := s.Groups().Describe(ctx, stateName(n/2))
		return n, err
	}})
}

// growState fills a new store with add up to each size, and measures the wanted looks there.
func growState(ctx context.Context, m *scaleMeter, sizes []int, add func(*oncelog.Store, string) error, looks ...stateLook) error {
	if looks = slices.DeleteFunc(looks, func(l stateLook) bool { return !m.config.wants(l.work) }); len(looks) == 0 {
		return nil
	}
	dir, err := m.directory()
	if err != nil {
		return err
	}
	made := 0
	for _, n := range sizes {
		if err := moreState(ctx, m, dir, made, n, add); err != nil {
			return err
		}
		made = n
		for _, look := range looks {
			var s *oncelog.Store
			err := m.measure(look.work, n, n, func() (err error) {
				if s, err = oncelog.Open(dir, oncelog.Options{FS: m.files, ReadOnly: true}); err != nil {
					return err
				}
				found, err := look.call(s, n)
				if err == nil && found != n {
					err = fmt.Errorf("found %d, not %d", found, n)
				}
				return err
			})
			if s != nil {
				err = errors.Join(err, s.Close(ctx))
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func stateName(i int) string { return fmt.Sprintf("name-%d", i) }

// moreState creates the transactional ids or groups [from, to).
func moreState(ctx context.Context, m *scaleMeter, dir string, from, to int, add func(*oncelog.Store, string) error) (err error) {
	o := m.options()
	o.Durability = oncelog.DurabilityOS
	s, err := oncelog.Open(dir, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close(context.Background())) }()
	if err := s.CreateTopic(ctx, topicName, oncelog.TopicConfig{}); err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
		return err
	}
	for i := from; i < to && ctx.Err() == nil; i++ {
		if err := add(s, stateName(i)); err != nil {
			return err
		}
	}
	return nil
}
