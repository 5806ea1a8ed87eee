package oncelog_test

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog"
)

// answerInOrder serves the requests of one connection. next reads a request, and reply writes an answer.
func answerInOrder(ctx context.Context, p *oncelog.Producer, next func() (id string, m oncelog.Message, ok bool), reply func(int64, error)) {
	type inFlight struct {
		ack oncelog.Ack
		err error
	}
	requests := make(chan inFlight, 1000) // A client that reads no answers is held up here.
	go func() {
		defer close(requests)
		for id, m, ok := next(); ok; id, m, ok = next() {
			ack, _, err := p.SendOnceAsync(ctx, "orders", id, m)
			requests <- inFlight{ack, err}
		}
	}()
	for r := range requests {
		if r.err != nil {
			reply(-1, r.err)
		} else {
			reply(r.ack.Wait(ctx))
		}
	}
}

// A connection has four requests in flight, and the third repeats the first.
func ExampleProducer_SendOnceAsync() {
	ctx := context.Background()
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	if err != nil {
		panic(err)
	}
	defer store.Close(ctx)
	if err := store.CreateTopic(ctx, "orders", oncelog.TopicConfig{}); err != nil {
		panic(err)
	}
	producer, err := store.NewProducer(ctx, oncelog.ProducerOptions{})
	if err != nil {
		panic(err)
	}
	ids := []string{"a", "b", "a", "c"}
	next := func() (id string, m oncelog.Message, ok bool) {
		if len(ids) == 0 {
			return "", m, false
		}
		id, ids = ids[0], ids[1:]
		return id, oncelog.Message{Value: []byte("order " + id)}, true
	}
	answerInOrder(ctx, producer, next, func(offset int64, err error) { fmt.Println(offset, err) })
	// Output:
	// 0 <nil>
	// 1 <nil>
	// 0 <nil>
	// 2 <nil>
}
