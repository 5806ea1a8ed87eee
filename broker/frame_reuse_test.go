package broker

import (
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/oncelog/oncelog/broker/internal/memory"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
)

func TestFrame_ReusesLargerBufferThatItCanPayFor(t *testing.T) {
	const idleBytes = 16 << 20
	for _, c := range []struct {
		size, account int
		reuses        bool
	}{{2 << 20, 64 << 20, true}, {2 << 20, idleBytes - 1, false}, {1 << 20, 64 << 20, false}} {
		account := memory.NewAccount(c.account)
		q := &request{}
		q.call.ctx = t.Context()
		q.call.memory = budget{ctx: t.Context(), account: account, claim: account.Claim(0), charged: new(atomic.Bool)}
		reuses := func() bool {
			runtime.GC()
			runtime.GC() // The second one empties the pools.
			bufpool.Put(bufpool.Get(idleBytes))
			if err := q.growFrame(c.size); err != nil {
				t.Fatal(err)
			}
			defer q.dropFrame()
			if len(q.frame.B) != c.size || cap(q.frame.B) > account.Used() {
				t.Errorf("%+v: the frame has %d of %d bytes, and has paid for %d", c, len(q.frame.B), cap(q.frame.B), account.Used())
			}
			return cap(q.frame.B) > frameWeight(c.size)
		}
		got := reuses()
		for tries := 0; c.reuses && !got && tries < 50; tries++ { // A sync.Pool may drop any buffer.
			got = reuses()
		}
		if got != c.reuses || account.Used() != 0 {
			t.Errorf("%+v: the reuse is %t, and %d bytes stay charged", c, got, account.Used())
		}
	}
}
