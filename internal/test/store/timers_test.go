package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log/bucket"
	"github.com/oncelog/oncelog/txn"
)

// timerBed is a store in a synctest bubble, with the input "later" and the destination "due".
type timerBed struct {
	*oncelog.Store
	t       *testing.T
	options oncelog.Options
	writer  *oncelog.Producer
	step    atomic.Int64 // by which the store's clock is ahead
	log     poolBed
	limit   int
	ended   chan error // of the running call
	cancel  context.CancelFunc
}

var (
	laterTP   = oncelog.TopicPartition{Topic: "later"}
	pendingTP = oncelog.TopicPartition{Topic: "later.pending"}
)

const timerGroup = "oncelog.timers.later"

func withTimerBed(t *testing.T, o oncelog.Options, test func(*testing.T, *timerBed)) {
	synctest.Test(t, func(t *testing.T) {
		b := &timerBed{t: t}
		if o.FS == nil {
			o.FS = oncelog.NewMemFS()
		}
		o.Now = b.now
		o.Logger = slog.New(slog.NewTextHandler(&b.log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		o.Compaction.MapBytes = 1 << 20
		if !o.Direct {
			o.JournalBytes = 4 << 20
		}
		b.options = o
		b.open("data")
		check(b.CreateTopic(t.Context(), "later", oncelog.TopicConfig{}))
		check(b.CreateTopic(t.Context(), "due", oncelog.TopicConfig{}))
		test(t, b)
		if b.cancel != nil {
			b.stop()
		}
	})
}

func (b *timerBed) open(dir string) {
	s := must(oncelog.Open(dir, b.options))
	b.t.Cleanup(func() { s.Close(context.Background()) })
	b.Store = s
	b.writer = newProducer(b.t, s, oncelog.ProducerOptions{})
}

func (b *timerBed) now() time.Time { return time.Now().Add(time.Duration(b.step.Load())) }

// in returns a timer whose value is its name.
func (b *timerBed) in(delay time.Duration, name, id string) oncelog.Message {
	return message("", name).At(b.now().Add(delay), id)
}

func (b *timerBed) send(messages ...oncelog.Message) {
	for _, m := range messages {
		must(b.writer.SendTo(b.t.Context(), laterTP, m))
	}
	check(b.writer.Flush(b.t.Context()))
	synctest.Wait()
}

// begin leaves records in an ongoing transaction.
func (b *timerBed) begin(messages ...oncelog.Message) *oncelog.Txn {
	p := newProducer(b.t, b.Store, oncelog.ProducerOptions{TransactionalID: "checkout"})
	tx := must(p.Begin(b.t.Context()))
	for _, m := range messages {
		must(tx.Send(b.t.Context(), "later", m))
	}
	check(p.Flush(b.t.Context()))
	return tx
}

// start runs the timers until they are idle.
func (b *timerBed) start() {
	ctx, cancel := context.WithCancel(b.t.Context())
	ended, s, o := make(chan error, 1), b.Store, oncelog.TimerOptions{Topic: "later", To: "due", PendingMax: b.limit}
	b.ended, b.cancel = ended, cancel
	go func() { ended <- s.RunTimers(ctx, o) }()
	synctest.Wait()
}

func (b *timerBed) end() error {
	b.cancel()
	b.cancel = nil
	return <-b.ended
}

func (b *timerBed) stop() {
	b.t.Helper()
	if err := b.end(); err != nil {
		b.t.Errorf("the timers have ended with %v", err)
	}
}

func (b *timerBed) restart() {
	b.t.Helper()
	b.stop()
	b.start()
}

func (b *timerBed) pass(d time.Duration) {
	synctest.Sleep(d)
}

// jump moves the clock, and lets the timers notice that.
func (b *timerBed) jump(d time.Duration) {
	b.step.Add(int64(d))
	b.pass(time.Second)
}

func (b *timerBed) change(topic string, change func(*oncelog.TopicConfig)) {
	check(b.ChangeTopic(b.t.Context(), topic, func(c *oncelog.TopicConfig) error { change(c); return nil }))
}

func (b *timerBed) records(topic string) (all []*oncelog.Record) {
	for r, err := range newReader(b.t, b.Store, oncelog.ReaderOptions{Topic: topic, Isolation: oncelog.ReadCommitted}).Records(b.t.Context()) {
		check(err)
		all = append(all, r.Clone())
	}
	return all
}

func (b *timerBed) wantDue(want ...string) {
	b.t.Helper()
	var got []string
	for _, r := range b.records("due") {
		got = append(got, string(r.Value))
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("the destination has %.40q, want %.40q", got[:min(len(got), 20)], want[:min(len(want), 20)])
	}
}

// wantLetters takes the value of each dead letter and a part of its reason by turns.
func (b *timerBed) wantLetters(pairs ...string) {
	b.t.Helper()
	letters := b.records("later.failed")
	if len(letters) != len(pairs)/2 {
		b.t.Fatalf("there are %d dead letters, want %d", len(letters), len(pairs)/2)
	}
	for i, r := range letters {
		if reason := lastHeader(r, "__dlq.errors.message"); string(r.Value) != pairs[2*i] || !strings.Contains(reason, pairs[2*i+1]) {
			b.t.Errorf("dead letter %d is %.40q because %q, want %.40q because of %q", i, r.Value, reason, pairs[2*i], pairs[2*i+1])
		}
	}
}

func (b *timerBed) wantCounts(pending, fired, failed int64) {
	b.t.Helper()
	if m := b.Metrics(); m.TimersPending != pending || m.TimersFired != fired || m.TimersFailed != failed {
		b.t.Errorf("%d timers are pending, %d fired and %d failed, want %d, %d and %d", m.TimersPending, m.TimersFired, m.TimersFailed, pending, fired, failed)
	}
}

func (b *timerBed) logged() string {
	b.log.mu.Lock()
	defer b.log.mu.Unlock()
	defer b.log.log.Reset()
	return b.log.log.String()
}

func lastHeader(r *oncelog.Record, name string) (last string) {
	for key, value := range r.Headers.All() {
		if string(key) == name {
			last = string(value)
		}
	}
	return last
}

// withHeaders takes keys and their values by turns.
func withHeaders(value string, pairs ...string) oncelog.Message {
	m := message("", value)
	for i := 0; i < len(pairs); i += 2 {
		m.Headers = append(m.Headers, batch.RecordHeader{Key: pairs[i], Value: []byte(pairs[i+1])})
	}
	return m
}

func TestTimers_OnTimeAndInOrder(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.start()
		b.send(b.in(300*time.Millisecond, "third", "z"), b.in(300*time.Millisecond, "fourth", ""), b.in(300*time.Millisecond, "fifth", "a"),
			b.in(100*time.Millisecond+time.Microsecond, "second", ""), message("", "first").At(time.Time{}, ""),
			message("", "in a far year").At(time.Date(30_000, 1, 1, 0, 0, 0, 0, time.UTC), ""))
		b.pass(100 * time.Millisecond)
		b.wantDue("first")
		b.pass(time.Millisecond)
		b.wantDue("first", "second")
		b.wantCounts(4, 2, 0)
		b.restart()
		b.send(b.in(199*time.Millisecond, "sixth", ""))
		b.pass(198 * time.Millisecond)
		b.wantDue("first", "second")
		b.pass(time.Millisecond)
		b.wantDue("first", "second", "third", "fourth", "fifth", "sixth")
		b.wantCounts(1, 6, 0)

		appends := b.Metrics().Appends
		b.pass(30 * time.Second)
		if m := b.Metrics(); m.Appends != appends || m.TimerDelay != 0 {
			t.Errorf("idle timers have appended %d times, and are %v late", m.Appends-appends, m.TimerDelay)
		}
	})
}

func TestTimers_KeepRecordsWhole(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		own := []batch.RecordHeader{{Key: "null"}, {Key: "", Value: []byte{}}, {Key: "twice", Value: []byte("1")}, {Key: "twice", Value: []byte("2")}}
		at := b.now().Add(time.Second)
		sent := []oncelog.Message{{}, {Key: []byte{}, Value: []byte{}}, {Key: []byte("k"), Headers: own[:3], Timestamp: time.UnixMilli(5)},
			{Value: bytes.Repeat([]byte("large"), 100_000), Headers: own}}
		for i := range sent {
			sent[i] = sent[i].At(at, fmt.Sprint(i))
		}
		if own[3].Key != "twice" {
			t.Error("At has changed the headers of its caller")
		}
		b.start()
		b.send(sent...)
		b.restart()
		b.pass(time.Second)
		got := b.records("due")
		if len(got) != len(sent) {
			t.Fatalf("%d records were delivered, want %d", len(got), len(sent))
		}
		for i, r := range got {
			have := oncelog.Message{Key: r.Key, Value: r.Value, Headers: r.Headers.Append(nil)}
			sent[i].Timestamp = time.Time{}
			if fmt.Sprintf("%#v", have) != fmt.Sprintf("%#v", sent[i]) || r.Timestamp != at.UnixMilli() {
				t.Errorf("record %d is %.50q with the timestamp %d, want %.50q with %d", i, have, r.Timestamp, sent[i], at.UnixMilli())
			}
		}

		// A delivered record is scheduled again. At drops its id, and of a Kafka client's two times the last counts.
		again := oncelog.Message{Value: []byte("again"), Headers: got[0].Headers.Append(nil)}
		added := oncelog.Message{Value: []byte("added"), Headers: append(got[1].Headers.Append(nil), b.in(2*time.Second, "", "").Headers...)}
		b.send(again.At(at.Add(time.Second), ""), oncelog.CancelTimer("0"), added)
		b.pass(time.Second)
		b.wantCounts(1, 5, 0)
		b.pass(time.Second)
		b.wantDue("", "", "", string(sent[3].Value), "again", "added")
	})
}

func TestTimers_Replacement(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.start()
		b.send(b.in(time.Second, "old a", "a"), b.in(time.Hour, "old b", "b"), b.in(time.Second, "old c", "c"), b.in(time.Second, "old d", "d"))
		tx := b.begin(b.in(3*time.Second, "later", "a"), b.in(time.Second, "earlier", "b"), oncelog.CancelTimer("c"), oncelog.CancelTimer("unknown"),
			b.in(time.Second, "old e", "e"), b.in(2*time.Second, "in the same transaction", "e"),
			b.in(time.Second, "old f", "f"), oncelog.CancelTimer("f"), b.in(time.Second, "for the same time", "d"))
		check(tx.Commit(t.Context()))
		b.pass(time.Millisecond)
		b.wantCounts(4, 0, 0)
		b.jump(2 * time.Hour)
		b.wantDue("earlier", "for the same time", "in the same transaction", "later")
		b.wantCounts(0, 4, 0)
	})
}

// The replacement comes while the commit of the delivery waits for its flush.
// Spring sends a UUID in the quotes of JSON, and its text without them.
func TestTimers_QuotedID(t *testing.T) {
	bare := strings.Repeat("a", 256)
	quoted := `"` + bare + `"`
	for _, ids := range [][2]string{{quoted, bare}, {bare, quoted}, {quoted, quoted}} {
		for _, restarts := range []bool{false, true} {
			withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
				b.limit = 1 // A replacement is no new timer.
				b.start()
				schedule := func(name string) {
					b.send(b.in(time.Minute, name, ids[0]))
					if restarts {
						b.restart()
					}
				}
				schedule("cancelled")
				b.send(oncelog.CancelTimer(ids[1]))
				b.pass(2 * time.Minute)

				schedule("replaced")
				b.send(b.in(time.Minute, "replacement", ids[1]))
				b.pass(2 * time.Minute)

				schedule("kept")
				b.send(withHeaders("bad", "oncelog.at", "soon", "oncelog.timer", ids[1]), oncelog.CancelTimer(`"`+bare[1:]))
				b.pass(2 * time.Minute)
				b.wantDue("replacement", "kept")
				b.wantLetters("bad", "as text")
				if pending := b.Metrics().TimersPending; pending != 0 {
					t.Errorf("%d timers are pending", pending)
				}
			})
		}
	}
}

// A node of release 0.11.0 looks for an id as it was sent, so the table has to keep the quotes.
func TestTimers_QuotedIDIsStoredAsSent(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.start()
		b.send(b.in(time.Minute, "a", `"a"`))
		b.pass(time.Second)
		if !slices.ContainsFunc(b.records("later.pending"), func(r *oncelog.Record) bool { return string(r.Key) == `id:"a"` }) {
			t.Error("the table has no key with the quotes")
		}
	})
}

func TestTimers_ReplacementDuringDelivery(t *testing.T) {
	var onSync atomic.Pointer[func()]
	disk := faultfs.New(vfs.NewMem(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Sync && isJournal(op) {
			if f := onSync.Swap(nil); f != nil {
				(*f)()
			}
		}
		return nil
	}})
	withTimerBed(t, oncelog.Options{FS: disk}, func(t *testing.T, b *timerBed) {
		eager := newProducer(t, b.Store, oncelog.ProducerOptions{Linger: -1})
		b.start()
		b.send(b.in(100*time.Millisecond, "old", "a"))
		replace := func() { must(eager.Send(t.Context(), "later", b.in(time.Second, "new", "a"))) }
		onSync.Store(&replace)
		b.pass(100 * time.Millisecond)
		b.wantDue("old")
		must(b.Compact(t.Context(), pendingTP, oncelog.CompactOptions{Active: true}))
		b.restart()
		b.pass(time.Second)
		b.wantDue("old", "new")
	})
}

func TestTimers_OngoingCancellation(t *testing.T) {
	for _, commits := range []bool{true, false} {
		withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
			b.start()
			b.send(b.in(time.Second, "deadline", "a"), b.in(time.Second, "other", ""))
			tx := b.begin(oncelog.CancelTimer("a"), b.in(time.Second, "new", ""))
			b.pass(2 * time.Second)
			if logged := b.logged(); logged != "" {
				t.Errorf("after two seconds, the log has %q", logged)
			}
			b.pass(3 * time.Second)
			b.wantDue()
			if logged := b.logged(); strings.Count(logged, "transactional_id=checkout") != 1 {
				t.Errorf("the log has %q, want one warning with the transactional id", logged)
			}
			if delay := b.Metrics().TimerDelay; delay != 4*time.Second {
				t.Errorf("the delay is %v, want 4s", delay)
			}
			if commits {
				check(tx.Commit(t.Context()))
				b.pass(time.Millisecond)
				b.wantDue("other", "new")
			} else {
				check(tx.Abort(t.Context()))
				b.pass(time.Millisecond)
				b.wantDue("deadline", "other")
			}
		})
	}
}

// The input hides a timer behind a transaction from before the start, so only the time since then is known.
func TestTimers_DelayAtStart(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.begin(oncelog.CancelTimer("unknown"))
		b.send(b.in(0, "hidden", ""))
		b.start()
		b.pass(5 * time.Second)
		if delay := b.Metrics().TimerDelay; delay != 5*time.Second {
			t.Errorf("the delay is %v, want 5s", delay)
		}
		b.stop()
		if delay := b.Metrics().TimerDelay; delay != 0 {
			t.Errorf("after a stop, the delay is %v", delay)
		}
	})
}

func TestTimers_CancellationInBacklog(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.start()
		b.send(b.in(time.Second, "cancelled", "a"), b.in(time.Second, "kept", "b"))
		b.stop()
		filler := oncelog.CancelTimer("unknown")
		filler.Value = make([]byte, 10<<10)
		b.send(slices.Repeat([]oncelog.Message{filler}, 100)...)
		b.send(oncelog.CancelTimer("a"))
		b.pass(2 * time.Second)
		b.start()
		b.wantDue("kept")
	})
}

// A transaction that begins during a burst is too late for its timers, so it must not hold them up.
func TestTimers_ManyForOneInstant(t *testing.T) {
	sample.Slow(t)
	n := sample.Size(1_000_000, 10_000)
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.start()
		names := jobNames(n)
		for _, name := range names {
			must(b.writer.Send(t.Context(), "later", b.in(time.Minute, name, "")))
		}
		b.send()
		b.wantCounts(int64(n), 0, 0)
		must(newReader(t, b.Store, oncelog.ReaderOptions{Topic: "due", Isolation: oncelog.ReadCommitted}).Next(t.Context()))
		b.begin(oncelog.CancelTimer("unknown"))
		b.pass(time.Millisecond)
		b.wantDue(names...)
	})
}

func TestTimers_MemoryUnderReplacement(t *testing.T) {
	sample.Slow(t)
	n := sample.Size(1_000_000, 150_000)
	dir := t.TempDir() // Files in memory would count.
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.options.FS = nil
		b.options.Durability = oncelog.DurabilityOS
		b.open(dir)
		check(errors.Join(b.CreateTopic(t.Context(), "later", oncelog.TopicConfig{}), b.CreateTopic(t.Context(), "due", oncelog.TopicConfig{})))
		b.start()
		replace := func(times int) {
			for i := range times {
				must(b.writer.Send(t.Context(), "later", b.in(time.Hour, "replaced", "a")))
				if i%1000 == 0 {
					b.send()
				}
			}
			b.send()
		}
		b.send(b.in(time.Minute, "other", "b"))
		replace(10_000)
		before := liveHeap()
		replace(n)
		if grown := liveHeap() - before; grown > 1<<20 {
			t.Errorf("after %d replacements of one timer, the heap has grown by %d bytes", n, grown)
		}
		b.send(b.in(2*time.Hour, "last", "a"))
		b.jump(3 * time.Hour)
		b.wantDue("other", "last")
	})
}

// Stale entries are purged, both while the timers run and while they load.
func TestTimers_ChurnAgreesWithMap(t *testing.T) {
	sample.Slow(t)
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		type timer struct{ second, nth int }
		model := map[string]timer{}
		rng := rand.New(rand.NewPCG(1, 2))
		b.start()
		for nth := range 30_000 {
			id := fmt.Sprint(rng.IntN(2000))
			m := oncelog.CancelTimer(id)
			delete(model, id)
			if rng.IntN(4) > 0 {
				model[id] = timer{60 + rng.IntN(500), nth}
				m = b.in(time.Duration(model[id].second)*time.Second, fmt.Sprintf("%03d %05d", model[id].second, nth), id)
			}
			must(b.writer.Send(t.Context(), "later", m))
			if nth%500 == 0 {
				b.send()
			}
			if nth == 20_000 {
				b.restart()
			}
		}
		b.send()
		b.wantCounts(int64(len(model)), 0, 0)
		var want []string
		for _, timer := range model {
			want = append(want, fmt.Sprintf("%03d %05d", timer.second, timer.nth))
		}
		slices.Sort(want)
		b.jump(time.Hour)
		b.wantDue(want...)
	})
}

func TestTimers_StepsOfTheClock(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		const year = 365 * 24 * time.Hour
		b.start()
		b.send(b.in(time.Minute, "minute", ""), b.in(time.Hour, "hour", "h"), b.in(year, "year", "y"))
		b.jump(-time.Hour)
		b.pass(2 * time.Minute)
		b.wantDue()
		b.jump(time.Hour)
		b.wantDue("minute")

		b.stop()
		check(b.Close(t.Context()))
		b.step.Store(int64(time.Until(time.Unix(10, 0))))
		b.open("data")
		b.start()
		b.send(b.in(time.Second, "in 1970", ""))
		b.pass(time.Second)
		b.wantDue("minute", "in 1970")
		b.step.Store(0)
		b.jump(time.Hour)
		b.wantDue("minute", "in 1970", "hour")

		b.stop()
		check(b.Close(t.Context()))
		b.step.Store(int64(year)) // Downtime counts in full.
		b.open("data")
		b.start()
		b.jump(-year)
		b.jump(year)
		b.wantDue("minute", "in 1970", "hour", "year")
	})
}

// The clock is set back while a tick waits for a transaction.
func TestTimers_ClockSetBackDuringTick(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.start()
		b.send(b.in(500*time.Millisecond, "a", ""))
		tx := b.begin(oncelog.CancelTimer("unknown"))
		b.pass(time.Second)
		b.jump(-10 * time.Second)
		check(tx.Commit(t.Context()))
		b.pass(8 * time.Second)
		b.wantDue()
		b.pass(time.Second)
		b.wantDue("a")
	})
}

func TestTimers_BadHeaders(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		const at, id = "oncelog.at", "oncelog.timer"
		longest := strings.Repeat("x", 256)
		b.start()
		b.send(b.in(time.Second, "kept", "a"), b.in(time.Second, "longest id", longest),
			withHeaders("none"), oncelog.Message{Value: []byte("null"), Headers: []batch.RecordHeader{{Key: at}}}, withHeaders("empty", at, ""),
			withHeaders("seconds", at, "1900000000", id, "a", "own", "1", "__dlq.errors.offset", "77"), withHeaders("local", at, "2030-01-02T15:04:05"),
			withHeaders("long", at, strings.Repeat("9", 100_000)), withHeaders("empty id", at, "0", id, ""), b.in(0, "long id", longest+"x"),
			withHeaders("no id", at, "never"), oncelog.CancelTimer(""))
		b.pass(time.Second)
		b.wantDue("kept", "longest id")
		b.wantLetters("none", "no header oncelog.at", "null", "no header oncelog.at", "empty", "is no time", "seconds", "probably in seconds",
			"local", "no time zone", "long", "is no time", "empty id", "has 0 bytes", "long id", "has 257 bytes", "no id", "no header oncelog.timer", "", "has 0 bytes")
		b.wantCounts(0, 2, 10)
		headers := b.records("later.failed")[3].Headers.Append(nil)
		want := withHeaders("", at, "1900000000", id, "a", "own", "1", "__dlq.errors.topic", "later", "__dlq.errors.partition", "0", "__dlq.errors.offset", "5",
			"__dlq.errors.group", timerGroup, "__dlq.errors.delivery.count", "1").Headers
		if got := headers[:len(headers)-1]; fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("a dead letter has the headers %q, want %q", got, want)
		}
		if logged := b.logged(); strings.Count(logged, "dead letter") != 1 {
			t.Errorf("the log has %q, want one warning", logged)
		}
	})
}

func TestTimers_LargeRecords(t *testing.T) {
	sample.Slow(t)
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.start()
		largest := strings.Repeat("x", batch.DefaultSizeMax-50)
		for ; ; largest = largest[1:] { // The input has the same limit as the destination.
			if _, err := b.writer.SendAndWait(t.Context(), "later", b.in(0, largest, "")); !errors.Is(err, batch.ErrTooLarge) {
				check(err)
				break
			}
		}
		packer := newProducer(t, b.Store, oncelog.ProducerOptions{Compression: batch.CodecZstd})
		manyHeaders := oncelog.Message{Headers: make([]batch.RecordHeader, 600_000)}
		for _, m := range []oncelog.Message{b.in(0, largest+"x", ""), b.in(0, strings.Repeat("x", 20<<20), ""), manyHeaders.At(b.now(), ""), b.in(0, "next", "")} {
			must(packer.SendAndWait(t.Context(), "later", m))
		}
		b.pass(time.Second)
		b.wantDue(largest, "next")
		b.wantLetters(largest+"x", "max.message.bytes", "", "leaves it out", "", "leaves it out")
	})
}

func TestTimers_DestinationChanges(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		ctx := t.Context()
		keyed := func(delay time.Duration, value string) oncelog.Message {
			return message("k", value).At(b.now().Add(delay), "")
		}
		large := strings.Repeat("x", 2000)
		b.start()
		b.send(b.in(time.Second, "no key", ""), keyed(time.Second, large), keyed(time.Second, "fits"), keyed(time.Minute, "waits"))
		b.change("due", func(c *oncelog.TopicConfig) {
			c.Cleanup, c.BatchBytesMax, c.TimestampBeforeMax, c.TimestampAfterMax = oncelog.CleanupCompact, 1000, time.Millisecond, time.Millisecond
		})
		b.send(b.in(time.Hour, "refused at once", ""))
		b.pass(time.Second)
		b.wantDue("fits")
		b.wantLetters("refused at once", "has no key", "no key", "has no key", large, "takes only 1000")
		if offset := lastHeader(b.records("later.failed")[2], "__dlq.errors.offset"); offset != "1" {
			t.Errorf("the dead letter names offset %s, want 1", offset)
		}

		check(b.DeleteTopic(ctx, "due"))
		b.pass(2 * time.Minute)
		wantIs(t, b.end(), oncelog.ErrUnknownPartition)
		b.start()
		wantMentions(t, b.end(), `no topic "due"`)
		if m := b.Metrics(); m.TimerDelay < time.Minute || m.TimersPending != 1 {
			t.Errorf("after an error, %d timers are %v late", m.TimersPending, m.TimerDelay)
		}
		check(b.CreateTopic(ctx, "due", oncelog.TopicConfig{}))
		b.start()
		b.wantDue("waits")
	})
}

func TestTimers_OwnTopicsChange(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.start()
		b.send(withHeaders("first"))
		check(b.DeleteTopic(t.Context(), "later.failed"))
		b.send(withHeaders("second"))
		b.change("later.failed", func(c *oncelog.TopicConfig) { c.Cleanup = oncelog.CleanupCompact })
		b.change("later.pending", func(c *oncelog.TopicConfig) { c.BatchBytesMax = 1000 })
		large := strings.Repeat("x", 1000)
		b.send(b.in(0, large, ""))
		b.wantLetters("second", "no header", large, `"later.pending"`)

		b.change("later.failed", func(c *oncelog.TopicConfig) { c.BatchBytesMax = 100 })
		b.send(withHeaders("lost"), b.in(time.Second, "before", "a"))
		wantLogged(t, b.logged(), "dead letter is lost")
		check(b.AddPartitions(t.Context(), "later.pending", 8))
		b.send(b.in(time.Second, "after", "a"), b.in(time.Second, "other", "b"))
		b.restart()
		b.pass(time.Second)
		b.wantDue("after", "other")

		// The pending timers go with their topic, and the fired ones do not return.
		b.send(b.in(time.Second, "deleted", ""))
		check(b.DeleteTopic(t.Context(), "later.pending"))
		b.pass(time.Second)
		wantIs(t, b.end(), oncelog.ErrUnknownPartition)
		b.start()
		b.send(b.in(0, "new", ""))
		b.pass(time.Second)
		b.wantDue("after", "other", "new")
	})
}

func TestTimers_GarbageInTable(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.start()
		b.send(b.in(0, "fired", ""), b.in(time.Minute, "overwritten", "a"), b.in(time.Minute, "deleted", "b"), b.in(time.Minute, "kept", "c"))
		b.pass(time.Second)
		cut := "\x01" + strings.Repeat("\x00", 16) + "\x00\x01\x7e"
		for _, m := range []oncelog.Message{message("id:a", "text"), {Key: []byte("id:b")}, {Key: []byte{}, Value: []byte(cut)}, message("position", "text")} {
			must(b.writer.SendAndWait(t.Context(), "later.pending", m))
		}
		b.pass(time.Minute)
		b.wantLetters("text", "is none")
		b.restart()
		b.pass(time.Second)
		b.restart()
		b.wantDue("fired", "kept")
		b.wantLetters("text", "is none", cut, "is none")
		b.wantCounts(0, 2, 2)
	})
}

func TestTimers_PendingMax(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.limit = 5
		b.start()
		b.send(b.in(time.Second, "1", ""), b.in(time.Second, "2", "b"), b.in(time.Second, "3", "c"))
		if logged := b.logged(); logged != "" {
			t.Errorf("at three fifths of the limit, the log has %q", logged)
		}
		b.send(b.in(time.Second, "4", ""))
		wantLogged(t, b.logged(), "near their limit", "pending=4 limit=5")
		b.restart()
		b.send(b.in(time.Second, "5", ""), b.in(time.Second, "6", "f"), b.in(time.Second, "2 again", "b"), oncelog.CancelTimer("c"),
			b.in(time.Second, "7", ""), b.in(time.Second, "8", ""))
		b.limit = 1 // A lower limit loses no timer.
		b.restart()
		b.pass(time.Second)
		b.wantDue("1", "4", "5", "2 again", "7")
		b.wantLetters("6", "the limit is 5", "8", "the limit is 5")
	})
}

// Half of the limit is pending at any time, but the backlog has ten times the limit.
func TestTimers_BacklogAboveLimit(t *testing.T) {
	befores := map[string]func(*timerBed){
		"first call": func(*timerBed) {},
		"stop":       func(b *timerBed) { b.start(); b.stop() },
		"missing destination": func(b *timerBed) {
			wantIs(b.t, b.RunTimers(b.t.Context(), oncelog.TimerOptions{Topic: "later", To: "missing"}), oncelog.ErrUnknownPartition)
		},
	}
	for name, before := range befores {
		for _, skew := range []time.Duration{-time.Hour, 0, time.Hour} {
			t.Run(fmt.Sprint(name, " ", skew), func(t *testing.T) {
				withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
					b.limit = 10
					before(b)
					if isStamped := must(b.Topic("later")).Config.Timestamps == batch.LogAppendTime; isStamped == (name == "first call") {
						t.Errorf("the input has LogAppendTime: %v", isStamped)
					}
					names := jobNames(100)
					for _, name := range names {
						m := b.in(5*time.Second, name, "")
						m.Timestamp = b.now().Add(skew)
						b.send(m)
						b.pass(time.Second)
					}
					b.start()
					b.wantDue(names[:96]...)
					b.pass(5 * time.Second)
					b.wantDue(names...)
					b.wantCounts(0, 100, 0)
				})
			})
		}
	}
}

// An ongoing transaction at the end of the backlog prevents each tick, so only the limit fires timers.
func TestTimers_BacklogKeepsLimit(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.limit = 3
		b.start()
		b.stop()
		names := jobNames(10)
		for _, name := range names {
			b.send(b.in(time.Second, name, name))
			b.pass(time.Second)
		}
		b.begin(oncelog.CancelTimer("unknown"))
		b.start()
		b.wantDue(names[:7]...)
		b.wantCounts(3, 7, 0)
	})
}

// The limit is reached before a cancellation and an earlier timer are read. Their writer's clock is ahead, and it commits late.
func TestTimers_CancellationBehindLimit(t *testing.T) {
	for _, hasRun := range []bool{false, true} {
		withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
			b.limit = 2
			if hasRun {
				b.start()
				b.stop()
			}
			ahead := func(m oncelog.Message) oncelog.Message {
				m.Timestamp = b.now().Add(time.Minute)
				return m
			}
			b.send(ahead(b.in(2*time.Second, "cancelled", "a")), ahead(b.in(3*time.Second, "second", "")), ahead(b.in(4*time.Second, "third", "")))
			tx := b.begin(ahead(oncelog.CancelTimer("a")), ahead(b.in(time.Second, "first", "")))
			b.pass(10 * time.Second)
			b.start()
			b.wantDue()
			check(tx.Commit(t.Context()))
			b.pass(time.Second)
			b.wantDue("first", "second", "third")
		})
	}
}

func TestTimers_OverdueHaveALimit(t *testing.T) {
	sample.Slow(t)
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.limit = 10
		for range 250_013 {
			must(b.writer.Send(t.Context(), "later", b.in(0, "", "")))
		}
		b.send()
		b.begin(oncelog.CancelTimer("unknown")) // It prevents each tick.
		b.start()
		b.wantCounts(250_010, 0, 3)
	})
}

func TestTimers_DelayOfUnreadTimers(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		wantDelay := func(when string, least, most time.Duration) {
			t.Helper()
			if delay := b.Metrics().TimerDelay; delay < least || delay > most {
				t.Errorf("%s, the delay is %v, want %v to %v", when, delay, least, most)
			}
		}
		b.start()
		for _, step := range []time.Duration{0, time.Hour, -2 * time.Hour} {
			b.step.Add(int64(step))
			wantDelay("at a step of the clock", 0, 0)
			b.pass(10900 * time.Millisecond)
			wantDelay("with an idle input", 0, 0)
		}
		tx := b.begin(oncelog.CancelTimer("unknown"))
		b.send(b.in(0, "hidden", ""))
		b.pass(30 * time.Second)
		wantDelay("behind a transaction", 28*time.Second, 30*time.Second)
		check(tx.Abort(t.Context()))
		b.pass(time.Second)
		b.wantDue("hidden")
		wantDelay("after the transaction", 0, 0)
	})
}

func TestTimers_Refusals(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		ctx := t.Context()
		check(b.CreateTopic(ctx, "wide", oncelog.TopicConfig{Partitions: 2}))
		check(b.CreateTopic(ctx, "compacted", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
		check(b.CreateTopic(ctx, "due.pending", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact | oncelog.CleanupDelete}))
		b.start()
		topics := len(b.Topics())
		for o, want := range map[oncelog.TimerOptions]error{
			{Topic: "later"}:                             oncelog.ErrInvalidOptions,
			{To: "due"}:                                  oncelog.ErrInvalidOptions,
			{Topic: "later", To: "later"}:                oncelog.ErrInvalidOptions,
			{Topic: "later", To: "later.pending"}:        oncelog.ErrInvalidOptions,
			{Topic: "later", To: "later.failed"}:         oncelog.ErrInvalidOptions,
			{Topic: "later", To: "__consumer_offsets"}:   oncelog.ErrInvalidOptions,
			{Topic: strings.Repeat("x", 245), To: "due"}: oncelog.ErrInvalidOptions,
			{Topic: "later", To: "due", PendingMax: -1}:  oncelog.ErrInvalidOptions,
			{Topic: "later", To: "missing"}:              oncelog.ErrUnknownPartition,
			{Topic: "missing", To: "due"}:                oncelog.ErrUnknownPartition,
			{Topic: "wide", To: "due"}:                   oncelog.ErrInvalidConfig,
			{Topic: "compacted", To: "due"}:              oncelog.ErrInvalidConfig,
			{Topic: "due", To: "later"}:                  oncelog.ErrInvalidConfig,
		} {
			if err := b.RunTimers(ctx, o); !errors.Is(err, want) {
				t.Errorf("%+v: got %v, want %v", o, err, want)
			}
		}
		if len(b.Topics()) != topics {
			t.Error("a refused call has created a topic")
		}

		b.send(b.in(time.Second, "a", ""))
		first, cancel := b.ended, b.cancel
		defer cancel()
		b.start()
		wantIs(t, <-first, txn.ErrProducerFenced)
		b.wantCounts(1, 0, 0)
		b.pass(time.Second)
		b.wantDue("a")
	})
}

func TestTimers_InputChanges(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		ctx := t.Context()
		b.start()
		b.send(b.in(time.Minute, "a", ""), b.in(time.Minute, "cancelled", "x"))
		check(b.AddPartitions(ctx, "later", 2))
		b.pass(time.Second)
		wantMentions(t, b.end(), "2 partitions", "only copy", "copy them to another topic first", "keeps the pending timers")

		// The new input has more records than the position in the old one.
		check(errors.Join(b.DeleteTopic(ctx, "later"), b.CreateTopic(ctx, "later", oncelog.TopicConfig{})))
		b.send(b.in(time.Minute, "b", ""), oncelog.CancelTimer("x"), b.in(time.Minute, "c", ""))
		b.start()
		b.stop()

		b.send(b.in(time.Minute, "unread", ""), b.in(time.Minute, "d", ""))
		check(b.DeleteRecords(ctx, []oncelog.Deletion{{Partition: laterTP, Below: 4}})[0].Err)
		b.start()
		wantLogged(t, b.logged(), "its input has lost records", "from=3 to=4")
		b.restart()
		b.pass(time.Minute)
		b.wantDue("a", "b", "c", "d")
	})
}

// A failed sync takes handled records from the input, and new ones get their offsets while the timers are stopped.
func TestTimers_InputLosesHandledRecords(t *testing.T) {
	var fails atomic.Bool
	mem := vfs.NewMem()
	disk := faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Sync && strings.Contains(op.Name, "later-0") && fails.Swap(false) {
			return syscall.EIO
		}
		return nil
	}})
	withTimerBed(t, oncelog.Options{FS: disk, Direct: true}, func(t *testing.T, b *timerBed) {
		b.change("later", func(c *oncelog.TopicConfig) { c.Durability = oncelog.DurabilityOS })
		b.start()
		b.send(b.in(time.Second, "a", ""))
		keptBytes := must(must(b.Find(laterTP)).Metrics()).Bytes
		b.send(b.in(time.Second, "b", ""))
		b.stop()
		fails.Store(true)
		wantIs(t, b.Sync(t.Context()), syscall.EIO)
		f := must(mem.OpenFile("data/later-0/00000000000000000000.log", os.O_RDWR, 0))
		check(errors.Join(f.Truncate(keptBytes), f.Close()))
		check(b.Reopen(t.Context(), laterTP))
		if n := len(b.records("later")); n != 1 {
			t.Fatalf("the input has kept %d records, want 1", n)
		}
		b.send(b.in(time.Second, "c", ""), b.in(time.Second, "d", ""))
		b.start()
		b.pass(time.Second)
		b.wantDue("a", "b", "c", "d")
	})
}

func TestTimers_IgnoreOffsetsOfGroup(t *testing.T) {
	reset := func(offset int64) func(*timerBed) {
		return func(b *timerBed) {
			check(b.Groups().Commit(b.t.Context(), timerGroup, []oncelog.OffsetCommit{oncelog.OffsetOf(laterTP, offset)}, oncelog.CommitOptions{}))
		}
	}
	for name, accident := range map[string]func(*timerBed){
		"back": reset(0), "forward": reset(2), "beyond": reset(100),
		"deleted": func(b *timerBed) { check(b.Groups().Delete(b.t.Context(), timerGroup)) },
	} {
		t.Run(name, func(t *testing.T) {
			withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
				offset := func() int64 {
					return must(b.Groups().Fetch(t.Context(), nil, timerGroup, []oncelog.TopicPartition{laterTP}, false))[0].Offset
				}
				b.start()
				b.send(b.in(0, "a", ""))
				b.pass(time.Second)
				b.stop()
				b.send(b.in(0, "b", ""))
				accident(b)
				if offset() == 1 {
					t.Fatal("the offset has not changed")
				}
				b.start()
				b.pass(time.Second)
				b.wantDue("a", "b")
				if offset() != 2 {
					t.Errorf("the group has the offset %d, want 2", offset())
				}
			})
		})
	}
}

func TestTimers_FullDisk(t *testing.T) {
	sample.Slow(t)
	mem := oncelog.NewMemFS()
	withTimerBed(t, oncelog.Options{FS: mem}, func(t *testing.T, b *timerBed) {
		var want []string
		b.start()
		for i := range 40 {
			want = append(want, fmt.Sprint(i, strings.Repeat("x", 200<<10)))
			b.send(b.in(time.Second, want[i], ""))
		}
		mem.SetCapacity(1)
		b.pass(10 * time.Second)
		if delay := b.Metrics().TimerDelay; delay != 9*time.Second {
			t.Errorf("on a full disk, the delay is %v, want 9s", delay)
		}
		mem.SetCapacity(0)
		b.pass(5 * time.Second)
		b.wantDue(want...)
	})
}

func TestTimers_TieredAndRestored(t *testing.T) {
	sample.Slow(t)
	remote := oncelog.NewMemFS()
	check(remote.Mkdir("bucket", 0o777))
	o := oncelog.Options{RetentionInterval: time.Second, Tier: oncelog.TierOptions{Bucket: must(bucket.NewDir(remote, "bucket")), Interval: time.Second}}
	withTimerBed(t, o, func(t *testing.T, b *timerBed) {
		ctx := t.Context()
		for _, name := range []string{"later", "due"} {
			b.change(name, func(c *oncelog.TopicConfig) {
				c.Tiered, c.Cleanup, c.SegmentBytes, c.LocalRetentionBytes = true, oncelog.CleanupDelete, 64<<10, 1
			})
		}
		var want []string
		for i := range 10 {
			want = append(want, fmt.Sprint(i, strings.Repeat("x", 40<<10)))
			b.send(b.in(time.Duration(i)*time.Minute, want[i], ""))
		}
		b.send(b.in(time.Hour, "cancelled", "a"))
		check(b.SyncTier(ctx))
		b.pass(5 * time.Second)
		if start := must(b.Find(laterTP)).Tier().LocalStart; start == 0 {
			t.Fatal("the whole input is still on the disk")
		}
		b.start()
		b.jump(4 * time.Minute)
		b.wantDue(want[:5]...)
		b.send(oncelog.CancelTimer("a"))
		check(b.SyncTier(ctx))
		b.stop()
		check(b.Close(ctx))

		b.options.FS = oncelog.NewMemFS()
		must(oncelog.Restore(ctx, o.Tier.Bucket, "restored", oncelog.RestoreOptions{FS: b.options.FS, Now: b.now}))
		b.open("restored")
		b.start()
		b.jump(2 * time.Hour)
		b.wantDue(want...)
	})
}

func TestTimers_Backup(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		b.start()
		b.send(b.in(0, "before", ""), b.in(time.Second, "after", ""), b.in(time.Second, "cancelled", "a"))
		b.pass(100 * time.Millisecond)
		b.send(oncelog.CancelTimer("a"))
		check(b.Snapshot(t.Context(), "backup"))
		b.pass(time.Second)
		b.stop()
		b.open("backup")
		b.wantDue("before")
		b.start()
		b.wantDue("before", "after")
	})
}

func TestTimers_ErrorIsLogged(t *testing.T) {
	var logged bytes.Buffer
	s := newStore(t, 1, oncelog.Options{Logger: slog.New(slog.NewTextHandler(&logged, nil)), Manual: true})
	wantIs(t, s.RunTimers(t.Context(), oncelog.TimerOptions{Topic: "t", To: "missing"}), oncelog.ErrUnknownPartition)
	if got := logged.String(); !strings.Contains(got, "RunTimers") || !strings.Contains(got, "missing") {
		t.Errorf("the log does not name the call and the topic:\n%s", got)
	}
}
