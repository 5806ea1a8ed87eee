package txn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// TestInitFails: while the transaction log accepts no records, repeated initialisations
// use no epochs and fence no producer. Only the first one aborts an ongoing transaction,
// with the space that is reserved for that.
func TestInitFails(t *testing.T) {
	const tries = 1<<15 + 1000 // more than there are epochs
	b := newBed(t, Options{})
	p := b.init("x")
	for _, state := range []State{CompleteAbort, CompleteCommit} {
		b.mustSend("x", p, part("t", 0), 0, 1)
		if state == CompleteCommit {
			p = b.mustEnd("x", p, true)
		}
		b.fs.SetCapacity(b.fs.Used())
		for full := false; !full; { // the log may have space left
			_, err := b.c.InitProducerID(ctx, "other", InitOptions{})
			full = errors.Is(err, log.ErrNoSpace)
		}
		for range tries {
			if _, err := b.c.InitProducerID(ctx, "x", InitOptions{Wait: true}); !errors.Is(err, log.ErrNoSpace) || ClassOf(err) != ClassRetriable {
				t.Fatalf("init: %v", err)
			}
		}
		b.fs.SetCapacity(0)
		want := p
		if state == CompleteAbort {
			want.Epoch++
		}
		if got := b.current("x"); got != want || b.state("x") != state {
			t.Fatalf("%s with %+v, want %s with %+v", b.state("x"), got, state, want)
		}
		if state == CompleteAbort {
			b.want(b.send("x", p, part("t", 1), 0, 1), ErrProducerFenced, "send by the one before")
			p = b.init("x")
		}
	}
	if next := b.init("x"); next != producer(p.ID, p.Epoch+1) {
		t.Errorf("then it is %+v, was %+v", next, p)
	}
	b.want(b.send("x", p, part("t", 1), 0, 1), ErrProducerFenced, "send by the one before")
	b.wantVisible(part("t", 0), "0")
}

// TestInitAtLastEpochs: initialising an id with an ongoing transaction returns an
// identity that can write, even at the last epochs of the producer id. The transaction is
// aborted and its producer fenced.
func TestInitAtLastEpochs(t *testing.T) {
	for _, tv1 := range []bool{false, true} {
		for epoch := int16(epochsUsed - 3); epoch > 0; epoch++ { // up to the last one
			for _, asks := range []bool{false, true} {
				t.Run(fmt.Sprint(epoch, ", asks ", asks, ", server of version 1 ", tv1), func(t *testing.T) {
					b := newBed(t, Options{TV1: tv1})
					old := b.init("x")
					s := b.c.shard("x")
					s.mu.Lock()
					s.entries["x"].t.Producer.Epoch = epoch
					s.mu.Unlock()
					old.Epoch = epoch
					b.mustSend("x", old, part("t", 0), 0, 1)
					o := InitOptions{Wait: true}
					if asks {
						o.Expected = &old
					}
					next, err := b.c.InitProducerID(ctx, "x", o)
					if asks && tv1 && errors.Is(err, ErrProducerFenced) { // as in that version: its own request fenced it
						next, err = b.c.InitProducerID(ctx, "x", InitOptions{Wait: true})
					}
					if err != nil || next.Epoch < 0 || next.ID == old.ID && next.Epoch <= old.Epoch {
						t.Fatalf("%+v, %v", next, err)
					}
					if info, _ := b.logs[part("t", 0)].Producer(old.ID); info.TxnFirst >= 0 {
						t.Errorf("%+v is open", info)
					}
					b.wantStable()
					if err := b.send("x", old, part("t", 0), 1, 1); err == nil {
						t.Error("the one before writes on")
					}
					b.mustSend("x", next, part("t", 0), 0, 2)
					b.mustEnd("x", next, true)
					b.wantVisible(part("t", 0), "0", "1")
				})
			}
		}
	}
}

// TestInitAtOnce initialises one id concurrently. Every caller gets a different identity,
// later calls get later ones, and only the last one can write.
func TestInitAtOnce(t *testing.T) {
	const callers, each = 64, 20
	b := newLiveAt(t, Options{}, log.DurabilityFsync)
	var mu sync.Mutex
	var got []batch.Producer
	newest := batch.Producer{Epoch: -1}
	later := func(p, q batch.Producer) int { return int(p.ID-q.ID)<<16 + int(p.Epoch) - int(q.Epoch) }
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			for range each {
				mu.Lock()
				before := newest
				mu.Unlock()
				p, err := b.c.InitProducerID(context.Background(), "x", InitOptions{Wait: true})
				if err != nil || later(p, before) <= 0 {
					t.Errorf("got %+v, %v, after %+v", p, err, before)
					return
				}
				mu.Lock()
				if got = append(got, p); later(p, newest) > 0 {
					newest = p
				}
				mu.Unlock()
			}
		})
	}
	group.Wait()
	slices.SortFunc(got, later)
	if n := len(slices.Compact(slices.Clone(got))); n != callers*each {
		t.Fatalf("%d identities of %d", n, callers*each)
	}
	for i, p := range got {
		if err := b.send("x", p, part("t", 0), 0, 1); (err == nil) != (i == len(got)-1) {
			t.Errorf("%d of %d, %+v: %v", i, len(got), p, err)
		}
	}
	b.mustEnd("x", newest, true)
}

// TestInit_FullDevice: on a full device a producer can be initialised several times,
// which aborts the transaction of its predecessor. Space to end transactions remains
// afterwards.
func TestInit_FullDevice(t *testing.T) {
	b := newBed(t, Options{})
	old, open := b.init("x"), b.init("y")
	b.mustSend("x", old, part("t", 0), 0, 1)
	b.mustSend("y", open, part("t", 1), 0, 1)
	b.fs.SetCapacity(b.fs.Used())
	for full, n := false, int32(1); !full; n++ {
		full = errors.Is(b.send("x", old, part("t", 0), n, 1), log.ErrNoSpace)
	}
	for i := 0; ; i++ { // others begin transactions until the transaction log is full
		id := fmt.Sprint("other-", i)
		p, err := b.c.InitProducerID(ctx, id, InitOptions{})
		if err == nil {
			err = b.c.AddPartitions(ctx, id, p, both)
		}
		if errors.Is(err, log.ErrNoSpace) {
			break
		}
		if err != nil || i > 1000 {
			t.Fatalf("after %d: %v", i, err)
		}
	}
	next, err := b.c.InitProducerID(ctx, "x", InitOptions{Wait: true})
	if err != nil || next.Epoch <= old.Epoch {
		t.Fatalf("begin anew: %+v, %v", next, err)
	}
	for i := 0; err == nil && i < 1000; i++ { // repeatedly, like a program that keeps restarting
		_, err = b.c.InitProducerID(ctx, "x", InitOptions{Wait: true})
	}
	if !errors.Is(err, log.ErrNoSpace) {
		t.Error(err)
	}
	b.mustEnd("y", open, true)
	b.wantStable()
}
