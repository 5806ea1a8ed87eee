package offsets

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/log"
)

// The group loses its last member before the machine has its time, and every later boot shows that time again.
func TestExpire_GroupEmptiedAtStrayTime(t *testing.T) {
	const retention = time.Hour
	b := newBed(t, 1, log.Options{})
	ages := clock.New(b.clock)
	b.o = Options{Retention: retention, Cutoff: ages.Cutoff}
	b.s = b.store()
	live := func(d time.Duration) {
		for ; d > 0; d -= time.Minute {
			b.pass(time.Minute)
			ages.Look()
		}
	}
	boot := func(early func()) {
		behind := b.clock().Sub(time.Unix(30, 0))
		b.pass(-behind)
		ages.Look()
		early()
		b.pass(behind)
		ages.Look()
	}
	b.commit("g", at(0, 1))
	live(2 * retention)
	boot(func() { b.group("g", "consumer", 0) })
	for run, want := range []int{0, 0, 0, 1} {
		if n := must(b.s.Expire(ctx, ExpireOptions{})); n != want {
			t.Fatalf("%d offsets have expired in run %d, want %d", n, run, want)
		}
		live(25 * time.Minute)
		boot(func() {})
	}
}
