package node

import (
	"context"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
)

// writeLastPoint lets a store whose term has ended write a restore point, if no successor may do that: the
// node is closing, and the others may be too, or the cluster has lost its majority, as it does when the
// followers are stopped first. A node that goes on gives up as soon as there is a leader, so the bucket
// never delays its next role.
func (k *keeper) writeLastPoint() {
	write := k.store.LastPoint()
	if write == nil { // always in a simulation, whose scheduler knows no other goroutines
		return
	}
	ctx, cancel := context.WithCancelCause(k.closing)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel(nil)
	if k.pointObstacle() == oncelog.ErrNotLeader {
		return
	}
	watcher.Go(func() { // ends with ctx
		for ctx.Err() == nil {
			if err := k.pointObstacle(); err != nil {
				cancel(err)
			}
			k.tasks.sleep(ctx, tickInterval/10)
		}
	})
	write(ctx)
}

// pointObstacle returns why the last restore point must be given up, or nil.
func (k *keeper) pointObstacle() error {
	if by := k.pointBy.Load(); by != nil && time.Now().After(*by) {
		return context.DeadlineExceeded
	}
	led := make(chan bool, 1)
	ask := func(l *loop) { led <- !l.leaving && l.raft != nil && l.raft.BasicStatus().Lead != 0 }
	if k.keeping.Err() == nil && k.inLoop(k.keeping, ask) && <-led {
		return oncelog.ErrNotLeader
	}
	return nil
}
