package liveness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
)

const jobTopic = "jobs"

// producerIDs are the transactional ids of a history.
var producerIDs = []string{"first", "second"}

// jobs are records that transactions write, and that the workers of a queue receive.
type jobs struct {
	h *history

	committed, delivered sync.Map // the keys of jobs
}

var queueOptions = oncelog.QueueOptions{Group: "workers", Topic: jobTopic, Isolation: oncelog.ReadCommitted, LockTimeout: time.Second, DeliveryLimit: 1000}

func (j *jobs) startClients(s *oncelog.Store) {
	for _, id := range producerIDs[j.h.rng.IntN(len(producerIDs)):] {
		j.h.start(func(rng *rand.Rand) { j.produce(rng, s, id) })
	}
	for range j.h.rng.IntN(3) {
		j.h.start(func(rng *rand.Rand) { j.work(rng, s) })
	}
}

// errAbort makes Transact abort.
var errAbort = errors.New("the client aborts")

// produce commits and aborts a few transactions.
func (j *jobs) produce(rng *rand.Rand, s *oncelog.Store, id string) {
	h, ctx := j.h, j.h.context(rng)
	// The end of a transaction waits with the producer's mutex held. The timer for lingering records would
	// stop the clock by waiting for that mutex, and so would Close after a failure.
	o := oncelog.ProducerOptions{TransactionalID: id, Durability: oncelog.DurabilityFsync, Linger: never, BatchBytes: 2 << 10}
	var p *oncelog.Producer
	if !h.do(ctx, call{name: "NewProducer", ends: endsAfterShortage}, func(ctx context.Context) (err error) {
		p, err = s.NewProducer(ctx, o)
		return err
	}) {
		return
	}
	for range 1 + rng.IntN(3) {
		var keys []string
		send := func(ctx context.Context, tx *oncelog.Txn) error {
			for range 1 + rng.IntN(3) {
				key := fmt.Sprint(h.lastID.Add(1))
				keys = append(keys, key)
				if _, err := tx.Send(ctx, jobTopic, oncelog.Message{Key: []byte(key), Value: zeros[:rng.IntN(4<<10)]}); err != nil {
					return err
				}
			}
			delay(rng)
			return pick(rng, nil, nil, nil, errAbort)
		}
		c := call{name: "Transact", ends: endsAfterShortage, allowed: []error{errAbort}}
		if !h.do(ctx, c, func(ctx context.Context) error { return p.Transact(ctx, send) }) {
			return
		}
		for _, key := range keys {
			j.committed.Store(key, true)
		}
	}
	h.do(ctx, call{name: "Producer.Close", ends: endsAfterShortage}, p.Close)
}

// work receives and accepts jobs until the round ends or a call fails.
func (j *jobs) work(rng *rand.Rand, s *oncelog.Store) {
	h, ctx := j.h, j.h.context(rng)
	var q *oncelog.Queue
	if !h.do(ctx, call{name: "NewQueue", ends: endsAfterShortage}, func(ctx context.Context) (err error) {
		q, err = s.NewQueue(ctx, queueOptions)
		return err
	}) {
		return
	}
	defer h.do(context.Background(), call{name: "Queue.Close", ends: endsAfterShortage}, q.Close)
	var d *oncelog.Delivery
	receive := func(ctx context.Context) (err error) {
		d, err = q.Receive(ctx)
		return err
	}
	for h.do(h.round, call{name: "Receive", ends: endsWithClose}, receive) {
		j.delivered.Store(string(d.Key), true)
		if !h.do(ctx, call{name: "Accept", ends: endsAfterShortage}, func(ctx context.Context) error { return q.Accept(ctx, d) }) {
			return
		}
	}
}

// check ends the transactions that clients have left open, and waits for the delivery of each committed job.
func (j *jobs) check(s *oncelog.Store) {
	h, ctx := j.h, context.Background()
	for _, id := range producerIDs {
		p, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: id})
		h.must("the last NewProducer", err)
		h.must("the last Producer.Close", p.Close(ctx))
	}
	q, err := s.NewQueue(ctx, queueOptions)
	h.must("the last NewQueue", err)
	for key := range j.committed.Range {
		for !j.wasDelivered(key) {
			d, err := q.Receive(ctx)
			h.must("the last Receive", err)
			j.delivered.Store(string(d.Key), true)
			h.must("the last Accept", q.Accept(ctx, d))
		}
	}
	h.must("the last Queue.Close", q.Close(ctx))
}

func (j *jobs) wasDelivered(key any) bool {
	_, found := j.delivered.Load(key)
	return found
}
