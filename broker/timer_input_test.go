package broker

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
)

const inputCheck = 20 * time.Millisecond

var laterTP = oncelog.TopicPartition{Topic: "later"}

// inputBed is a broker whose default retention is a minute.
type inputBed struct {
	*Broker
	t     *testing.T
	disk  oncelog.FS
	ahead atomic.Int64
}

func newInputBed(t *testing.T, o Options) *inputBed {
	sample.Slow(t)
	t.Parallel()
	b := &inputBed{t: t, disk: oncelog.NewMemFS()}
	b.start(o)
	t.Cleanup(func() { b.check(b.Close(context.Background())) })
	return b
}

func (b *inputBed) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *inputBed) start(o Options) {
	if b.Broker != nil {
		b.check(b.Close(b.t.Context()))
	}
	o.Topics = map[string]string{"retention.ms": "60000"}
	o.Store = oncelog.Options{FS: b.disk, JournalBytes: 1 << 20, RetentionInterval: inputCheck,
		Now: func() time.Time { return time.Now().Add(time.Duration(b.ahead.Load())) }}
	var err error
	b.Broker, err = Start("data", o)
	b.check(err)
}

// send sends a timer that is due.
func (b *inputBed) send(value string) {
	p, err := b.Store().NewProducer(b.t.Context(), oncelog.ProducerOptions{})
	b.check(err)
	_, err = p.SendAndWait(b.t.Context(), "later", oncelog.Message{Value: []byte(value)}.At(time.Time{}, ""))
	b.check(err)
}

// live lets the broker run for a time of its clock, in steps that each have some checks of retention.
func (b *inputBed) live(d time.Duration) {
	for ; d > 0; d -= 30 * time.Second {
		b.ahead.Add(int64(30 * time.Second))
		time.Sleep(5 * inputCheck)
	}
}

func (b *inputBed) logStart() int64 {
	at, err := offsetsOf(b.Store(), laterTP)
	b.check(err)
	return at.LogStart
}

func (b *inputBed) awaitDue(want ...string) {
	b.check(b.Store().EnsureTopic(b.t.Context(), "due", oncelog.TopicConfig{}))
	until(b.t, "the timers have fired", func() bool { return slices.Equal(dueValues(b.t, b.Store()), want) })
}

func TestTimerInput_KeptUntilHandled(t *testing.T) {
	b := newInputBed(t, Options{Timers: laterToDue})
	b.send("first")
	b.awaitDue("first")
	b.start(Options{}) // The timers are missing, and an operator moves their group past the next record.
	b.send("a")
	b.check(b.Store().Groups().Commit(t.Context(), "oncelog.timers.later", []oncelog.OffsetCommit{oncelog.OffsetOf(laterTP, 2)}, oncelog.CommitOptions{}))
	b.live(2 * time.Minute)
	b.check(b.Store().DeleteTopic(t.Context(), "due"))
	b.start(Options{Timers: laterToDue}) // The destination is missing.
	b.live(2 * time.Minute)
	b.awaitDue("a")
	until(t, "the handled records are deleted", func() bool { return b.logStart() == 2 })
}

// An input that exists before its timers, as in earlier releases, loses no record sooner than it would have.
func TestTimerInput_Adopted(t *testing.T) {
	b := newInputBed(t, Options{Declared: []DeclaredTopic{{Name: "later"}}})
	b.send("old")
	b.start(Options{Timers: laterToDue})
	b.live(2 * time.Minute)
	b.send("young")
	b.awaitDue("old", "young")
	until(t, "the old record is deleted", func() bool { return b.logStart() > 0 })
	time.Sleep(5 * inputCheck)
	if start := b.logStart(); start != 1 {
		t.Errorf("the input starts at %d, want the young record", start)
	}
	b.live(2 * time.Minute)
	until(t, "the second record is deleted", func() bool { return b.logStart() == 2 })
}

func TestTimerInput_DeclaredRetention(t *testing.T) {
	b := newInputBed(t, Options{Timers: laterToDue, Declared: []DeclaredTopic{{Name: "later", Configs: map[string]string{"retention.ms": "-1"}}}})
	b.send("a")
	b.awaitDue("a")
	b.live(2 * time.Minute)
	if start := b.logStart(); start != 0 {
		t.Errorf("the input starts at %d, although it is to keep all records", start)
	}
}

func TestTimerInput_AlteredRetention(t *testing.T) {
	b := newInputBed(t, Options{Timers: laterToDue})
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
	b.check(err)
	defer client.Close()
	set := func(name, value string) {
		answers, err := kadm.NewClient(client).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: name, Value: &value}}, "later")
		b.check(err)
		b.check(answers[0].Err)
	}
	set("max.message.bytes", "5000")
	b.send("a")
	b.awaitDue("a")
	until(t, "the handled record is deleted", func() bool { return b.logStart() == 1 })
	set("retention.ms", "-1")
	b.send("b")
	b.awaitDue("a", "b")
	b.live(2 * time.Minute)
	if start := b.logStart(); start != 1 {
		t.Errorf("the input starts at %d, although it is to keep all records from offset 1 on", start)
	}
}

func TestTimerInput_ChangeOfLeader(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	k := emptyBed(t, Options{Timers: laterToDue, Topics: map[string]string{"retention.ms": "1"}})
	k.adjust = func(_ int32, o *Options) { o.Store.RetentionInterval = inputCheck }
	client := k.startAll().client()
	if err := client.ProduceSync(t.Context(), timerRecord("a", "0", "a")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	next := k.inSync()%3 + 1
	until(t, "the next node leads", func() bool {
		present := k.inSync()
		return present == next || (k.running[present].Node().Transfer(t.Context(), next) == nil && k.inSync() == next)
	})
	time.Sleep(5 * inputCheck)
	until(t, "the timer has fired", func() bool {
		s := k.running[k.leader()].Store()
		return s.EnsureTopic(t.Context(), "due", oncelog.TopicConfig{}) == nil && slices.Equal(dueValues(t, s), []string{"a"})
	})
	for id := range k.running {
		until(t, "the node has deleted the handled record", func() bool {
			at, err := offsetsOf(k.running[id].Store(), laterTP)
			return err == nil && at.LogStart == 1
		})
	}
}
