package oncelog

import (
	"context"
	"log/slog"

	"github.com/oncelog/oncelog/internal/store/hook"
)

func init() {
	hook.RunJob = func(ctx context.Context, options, producer, job any, handle func(tx any) error) error {
		d := job.(*Delivery)
		p := &pool{store: d.queue.store, queue: d.queue, o: options.(PoolOptions).withDefaults(),
			logger: slog.New(slog.DiscardHandler), caller: ctx, working: ctx, finishing: ctx, interrupt: func() {}}
		p.receiving, p.stop = context.WithCancel(ctx)
		defer p.stop()
		p.handle = func(_ context.Context, _ *Delivery, tx *Txn) error {
			p.stop() // A pool that takes no more jobs does not pause after this one.
			return handle(tx)
		}
		p.fail((&poolWorker{pool: p, producer: producer.(*Producer), attempts: ctx}).process(d))
		return p.err
	}
}
