package load

import (
	"context"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/servermodel/nvme"
)

// The limits of a round. The warm-up passes the whole journal once, and the measurement several times.
const (
	warmUpBytes   = 80 << 20
	measuredBytes = 384 << 20
	measuredTime  = 400 * time.Millisecond
	// Each operation takes real time, so the number of small ones is limited too.
	measuredOps = 400_000
	// settleTime lets a new store fill its journal with zeros.
	settleTime = 150 * time.Millisecond
)

// Run measures one round of the work in an empty store, whose file system has these costs.
func (w Work) Run(ctx context.Context, s *oncelog.Store, costs *nvme.Costs) (Result, error) {
	op, err := w.prepare(ctx, s)
	if err != nil {
		return Result{}, err
	}
	if err := op(ctx, 0, 0); err != nil {
		return Result{}, err
	}
	time.Sleep(settleTime)
	ops := measuredOps / (1 + 3*w.Touched)
	// Many operations end at once, so a round needs several from each writer.
	opsMin := 8 * w.Writers
	m := &meter{
		warmUp:   phase{min(int(warmUpBytes/w.Bytes()), ops/4), measuredTime / 2},
		measured: phase{max(min(int(measuredBytes/w.Bytes()), ops), opsMin), measuredTime},
	}
	if !w.BesideSmall {
		return w.drive(ctx, op, costs, m)
	}
	return w.driveBesideSmall(ctx, s, op, costs, m)
}

// drive runs the writers until the meter has its result, or until an operation fails.
func (w Work) drive(ctx context.Context, op operation, costs *nvme.Costs, m *meter) (Result, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	m.began = time.Now()
	var writers sync.WaitGroup
	for writer := range w.Writers {
		writers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				costs.Spend(w.preparation())
				began := time.Now()
				if err := op(ctx, writer, n); err != nil {
					fail(err)
					return
				}
				if !m.add(time.Since(began)) {
					return
				}
			}
		})
	}
	writers.Wait()
	if err := context.Cause(ctx); err != nil {
		return Result{}, err
	}
	return *m.result, nil
}
