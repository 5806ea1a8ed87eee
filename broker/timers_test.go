package broker

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
)

var laterToDue = []oncelog.TimerOptions{{Topic: "later", To: "due"}}

func timerRecord(value, at, id string) *kgo.Record {
	return &kgo.Record{Topic: "later", Value: []byte(value), Headers: []kgo.RecordHeader{{Key: "oncelog.at", Value: []byte(at)}, {Key: "oncelog.timer", Value: []byte(id)}}}
}

// dueValues returns the committed values of the destination, or nil during a change of leader.
func dueValues(t *testing.T, s *oncelog.Store) (values []string) {
	if s.ReadTopic(t.Context(), "due", func(r *oncelog.Record) error { values = append(values, string(r.Value)); return nil }) != nil {
		return nil
	}
	return values
}

func TestTimers_RestartAndMemoryLimit(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	var log logLines
	const limit = 16 << 20 / 4 / 80
	b, err := Start("", Options{Timers: laterToDue, Partitions: 3, Topics: map[string]string{"cleanup.policy": "compact"},
		Limits: LimitOptions{StateBytes: 16 << 20}, Store: oncelog.Options{Logger: log.logger()}})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close(t.Context())
	ctx, s := t.Context(), b.Store()
	succeed := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	hasInput := func() bool {
		input, err := s.Topic("later")
		return err == nil && input.Total == 1 && input.Config.Cleanup == oncelog.CleanupDelete
	}
	if !hasInput() {
		t.Fatal("the broker serves clients before it has an input with one partition and without compaction")
	}
	producer, err := s.NewProducer(ctx, oncelog.ProducerOptions{})
	succeed(err)
	_, err = producer.SendAndWait(ctx, "later", oncelog.Message{Value: []byte("waits")}.At(time.Time{}, ""))
	succeed(err)
	until(t, "the log names the missing destination", func() bool { return strings.Contains(log.take(), `there is no topic \"due\"`) })
	succeed(s.CreateTopic(ctx, "due", oncelog.TopicConfig{}))
	until(t, "the timer has fired", func() bool { return slices.Equal(dueValues(t, s), []string{"waits"}) })

	succeed(s.DeleteTopic(ctx, "later"))
	until(t, "the input is there again", hasInput)
	for range limit + 3 {
		_, err := producer.Send(ctx, "later", oncelog.Message{}.At(time.Now().Add(time.Hour), ""))
		succeed(err)
	}
	until(t, "the timers above the limit are dead letters", func() bool {
		m := s.Metrics()
		return m.TimersPending == limit && m.TimersFailed == 3
	})
}

// Each leader loses power while timers fire. The clock of node 2 is a little ahead, and that of node 3 two hours behind.
func TestTimers_LeadersLosePower(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	k := emptyBed(t, Options{Timers: laterToDue, Declared: []DeclaredTopic{{Name: "due", Partitions: 1}}})
	var ahead atomic.Int64
	k.adjust = func(id int32, o *Options) {
		o.Store.Now = func() time.Time {
			return time.Now().Add(time.Duration(ahead.Load()) + map[int32]time.Duration{2: 200 * time.Millisecond, 3: -2 * time.Hour}[id])
		}
	}
	client := k.startAll().client()
	produce := func(records ...*kgo.Record) {
		if err := client.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	in := func(d time.Duration) string { return time.Now().Add(d).Format(time.RFC3339Nano) }
	produce(timerRecord("last", in(time.Hour), "last"), timerRecord("cancelled", in(time.Hour), "cancelled"))
	var want []string
	for round := range int32(3) {
		leader := 3 - round
		until(t, "the next node leads", func() bool {
			present := k.inSync()
			return present == leader || (k.running[present].Node().Transfer(t.Context(), leader) == nil && k.inSync() == leader)
		})
		var records []*kgo.Record
		for i := range 200 {
			want = append(want, fmt.Sprintf("%d %03d", round, i))
			records = append(records, timerRecord(want[len(want)-1], in(time.Duration(i)*2*time.Millisecond), want[len(want)-1]))
		}
		produce(records...)
		until(t, "some have fired", func() bool { return len(dueValues(t, k.running[k.leader()].Store())) > len(want)-180 })
		k.ports[leader].deaf.Store(true) // It acknowledges nothing that its disk will lack.
		disk := k.disks[leader].CrashClone(oncelog.CrashOptions{})
		k.kill(leader)
		k.disks[leader] = disk
		k.start(leader)
		until(t, "all have fired", func() bool { return len(dueValues(t, k.running[k.leader()].Store())) >= len(want) })
	}
	produce(timerRecord("", "never", "cancelled"))
	ahead.Store(int64(time.Hour + time.Minute))
	var got []string
	until(t, "the last has fired", func() bool {
		s := k.running[k.leader()].Store()
		got = dueValues(t, s)
		return len(got) > len(want) && s.Metrics().TimersPending == 0
	})
	slices.Sort(got[:len(want)]) // Some have arrived after their time.
	if want = append(want, "last"); !slices.Equal(got, want) {
		t.Errorf("the destination has\n%q, want\n%q", got, want)
	}
}
