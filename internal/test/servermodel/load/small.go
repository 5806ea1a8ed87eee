package load

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/servermodel/nvme"
)

const (
	smallTopic = "small"
	smallBytes = 1 << 10
	// smallPauseMax limits the random pause after a small append, which keeps the appends out of step with the runs.
	smallPauseMax = 4 * time.Millisecond
	// smallWarmUps is how many times as long the warm-up is, because the journal adapts to the small appends.
	smallWarmUps = 8
)

// driveBesideSmall is drive with one more writer, whose appends are small.
func (w Work) driveBesideSmall(ctx context.Context, s *oncelog.Store, op operation, costs *nvme.Costs, m *meter) (Result, error) {
	if err := s.CreateTopic(ctx, smallTopic, oncelog.TopicConfig{}); err != nil {
		return Result{}, err
	}
	small, err := batchOf(make([]byte, smallBytes))
	if err != nil {
		return Result{}, err
	}
	m.warmUp.ops *= smallWarmUps
	var latencies []time.Duration
	var smallErr error
	var isOver atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for smallErr == nil && !isOver.Load() {
			time.Sleep(rand.N(smallPauseMax))
			began := time.Now()
			_, smallErr = s.Append(ctx, oncelog.TopicPartition{Topic: smallTopic}, small, oncelog.AppendOptions{})
			if m.isMeasuring() {
				latencies = append(latencies, time.Since(began))
			}
		}
	})
	result, err := w.drive(ctx, op, costs, m)
	isOver.Store(true)
	writer.Wait()
	if err := errors.Join(err, smallErr); err != nil {
		return Result{}, err
	}
	if len(latencies) == 0 {
		return Result{}, errors.New("no small append has ended during the measurement")
	}
	slices.Sort(latencies)
	result.SmallP50 = latencies[len(latencies)/2]
	return result, nil
}
