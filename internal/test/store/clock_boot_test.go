package store

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/txn"
)

// Machines that boot without the time.

// bootAge is the limit of all ages in a bootBed. A run and its stop count for an eighth of it.
const bootAge = 24 * time.Hour

// bootBed is a store whose machine runs for about 40 minutes a day.
type bootBed struct {
	t     *testing.T
	o     oncelog.Options
	clock *testClock
	s     *oncelog.Store
	p     *oncelog.Producer
	wrong time.Duration
}

func newBootBed(t *testing.T) *bootBed {
	b := &bootBed{t: t, clock: newClock(time.Date(2027, 1, 1, 8, 0, 0, 0, time.UTC))}
	mem := oncelog.NewMemFS()
	mem.SetClock(b.clock.Now)
	b.o = oncelog.Options{FS: mem, Manual: true, Direct: true, Now: b.clock.Now, OffsetsRetention: bootAge}
	b.o.Transactions.Expiration = bootAge
	b.o.Compaction.MapBytes = 1 << 16
	b.s = must(oncelog.Open("data", b.o))
	deleting := oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: bootAge, SegmentAge: time.Hour}
	for name, c := range map[string]oncelog.TopicConfig{
		"early": deleting, "late": deleting, "mixed": deleting, "quiet": deleting,
		"tombstones": {Cleanup: oncelog.CleanupCompact, TombstoneAge: bootAge},
		"lagging":    {Cleanup: oncelog.CleanupCompact, CompactionLagMin: bootAge},
	} {
		check(b.s.CreateTopic(t.Context(), name, c))
	}
	t.Cleanup(func() { check(b.s.Close(ended())) })
	return b
}

// boot starts the machine on the next day. Its clock shows a date, unless that is zero.
func (b *bootBed) boot(date time.Time) {
	check(b.s.Close(b.t.Context()))
	b.getTime()
	b.clock.add(23 * time.Hour)
	if !date.IsZero() {
		b.wrong = date.Sub(b.clock.Now())
		b.clock.add(b.wrong)
	}
	b.s = must(oncelog.Open("data", b.o))
	b.p = must(b.s.NewProducer(b.t.Context(), oncelog.ProducerOptions{}))
}

func (b *bootBed) getTime() {
	b.clock.add(-b.wrong)
	b.wrong = 0
}

func (b *bootBed) live(d time.Duration) {
	for ; d > 0; d -= time.Minute {
		b.clock.add(time.Minute)
		b.s.Work(b.t.Context())
	}
}

func (b *bootBed) send(topic, key string, value []byte) {
	must(b.p.SendAndWait(b.t.Context(), topic, oncelog.Message{Key: []byte(key), Value: value}))
}

// write leaves a name in everything that expires.
func (b *bootBed) write(name string, topics ...string) {
	ctx := b.t.Context()
	for _, topic := range topics {
		b.send(topic, name, []byte(name))
	}
	b.send("tombstones", name, nil)
	b.send("lagging", "k", []byte(name))
	for _, topic := range []string{"tombstones", "lagging"} {
		must(b.s.Compact(ctx, oncelog.TopicPartition{Topic: topic}, oncelog.CompactOptions{Active: true}))
	}
	check(b.s.Groups().Commit(ctx, name, []oncelog.OffsetCommit{oncelog.OffsetOf(oncelog.TopicPartition{Topic: "late"}, 0)}, oncelog.CommitOptions{}))
	must(b.s.Transactions().InitProducerID(ctx, name, txn.InitOptions{Timeout: time.Minute}))
}

// keeps returns the places that still have a name.
func (b *bootBed) keeps(name string, topics ...string) (places map[string]bool) {
	ctx := b.t.Context()
	places = map[string]bool{}
	for _, topic := range append(topics, "tombstones", "lagging") {
		places[topic] = false
		r := must(b.s.NewReader(oncelog.ReaderOptions{Topic: topic}))
		for record, err := range r.Records(ctx) {
			check(err)
			places[topic] = places[topic] || string(record.Key) == name || string(record.Value) == name
		}
		r.Close()
	}
	places["offsets"] = must(b.s.Groups().Fetch(ctx, nil, name, []oncelog.TopicPartition{{Topic: "late"}}, true))[0].Offset == 0
	_, err := b.s.Transactions().Describe(ctx, name)
	places["ids"] = err == nil
	return places
}

func (b *bootBed) want(isKept bool, name string, topics ...string) {
	b.t.Helper()
	for place, has := range b.keeps(name, topics...) {
		if has != isKept {
			b.t.Errorf("%s has %q: %t", place, name, has)
		}
	}
}

// Everything must stay for six days, and be gone after twelve, whether or not the machine had the time when it was
// written. With a right clock it goes after eight.
func TestClock_BootsWithoutTime(t *testing.T) {
	const days = 14
	in1970, image := time.Unix(30, 0), time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		date  time.Time
		every int
	}{{in1970, 1}, {image, 1}, {in1970, 7}, {image, 2}, {time.Time{}, 1}} {
		t.Run(fmt.Sprint(c.date.Year(), " every ", c.every), func(t *testing.T) {
			if c.date != in1970 || c.every > 1 {
				sample.Slow(t)
			}
			b := newBootBed(t)
			for day := range days {
				date := c.date
				if day%c.every != 0 {
					date = time.Time{}
				}
				b.boot(date)
				b.write(fmt.Sprint("early ", day), "early", "mixed")
				if day == 0 {
					b.send("quiet", "early 0", []byte("x"))
				}
				b.live(5 * time.Minute)
				b.getTime()
				b.live(15 * time.Minute)
				b.write(fmt.Sprint("late ", day), "late", "mixed")
				b.live(20 * time.Minute)
				b.want(true, fmt.Sprint("early ", max(day-6, 0)), "early", "mixed")
				b.want(true, fmt.Sprint("late ", max(day-6, 0)), "late", "mixed")
			}
			b.want(false, "early 0", "quiet", "mixed")
			b.want(false, "late 1", "late", "mixed")
		})
	}
}

// The greatest timestamp of the segment is old, and hides the record from before the time came.
func TestClock_StrayRecordInOldSegment(t *testing.T) {
	b := newBootBed(t)
	b.boot(time.Time{})
	b.send("quiet", "old", []byte("x"))
	for range 11 {
		b.boot(time.Time{}) // These runs write nothing, and so remove nothing.
	}
	b.boot(time.Unix(30, 0))
	b.send("quiet", "young", []byte("x"))
	b.getTime()
	b.live(time.Hour)
	for _, name := range []string{"old", "young"} {
		if !b.keeps(name, "quiet")["quiet"] {
			t.Errorf("the %s record is gone", name)
		}
	}
}

func TestClock_TimeNeverComes(t *testing.T) {
	sample.Slow(t)
	b := newBootBed(t)
	b.boot(time.Time{})
	b.write("before", "late")
	b.live(time.Minute)
	b.boot(time.Unix(30, 0))
	b.live(bootAge - time.Hour)
	b.write("after", "late")
	b.want(true, "before", "late")
	b.live(3 * time.Hour)
	b.write("last", "late")
	b.want(true, "after", "late")
	for place, has := range b.keeps("before", "late") {
		if has && place != "lagging" { // Only an old record replaces another one.
			t.Errorf("%s has not expired", place)
		}
	}
}

func TestSendOnce_IDsExpireAfterBootWithoutTime(t *testing.T) {
	b := newBootBed(t)
	repeats := func(id int) bool {
		_, isRepeat, err := b.p.SendOnce(t.Context(), "late", strconv.Itoa(id), message("", "x"))
		check(err)
		return isRepeat
	}
	b.boot(time.Time{})
	repeats(1)
	b.live(time.Hour)
	b.boot(time.Unix(30, 0))
	repeats(2)
	b.boot(time.Time{})
	if !repeats(2) {
		t.Error("the id from before the time came was forgotten")
	}
	if repeats(1) {
		t.Error("an id is still known after an hour")
	}
}
