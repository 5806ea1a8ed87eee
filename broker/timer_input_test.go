package broker

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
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
	b.start(Options{Timers: []oncelog.TimerOptions{}}) // The timers are turned off, and an operator moves their group past the next record.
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

// wantInputShape checks the settings that the timers need.
func wantInputShape(t *testing.T, s *oncelog.Store) {
	t.Helper()
	input, err := s.Topic("later")
	if c := input.Config; err != nil || input.Total != 1 || c.Cleanup != oncelog.CleanupDelete || c.Timestamps != batch.LogAppendTime {
		t.Errorf("the input has %d partitions, the cleanup %v and %v, with the error %v", input.Total, c.Cleanup, c.Timestamps, err)
	}
}

// wantReshapingRefused tries each change that would harm running timers.
func wantReshapingRefused(t *testing.T, admin *kadm.Client) {
	t.Helper()
	for _, grow := range []func(context.Context, int, ...string) (kadm.CreatePartitionsResponses, error){admin.UpdatePartitions, admin.ValidateUpdatePartitions} {
		if answers, err := grow(t.Context(), 3, "later"); err != nil || !errors.Is(answers["later"].Err, kerr.InvalidPartitions) {
			t.Errorf("more partitions: got %v and %v", answers, err)
		}
	}
	for _, c := range []struct {
		topic       string
		op          kadm.IncrementalOp
		name, value string
	}{
		{"later", kadm.SetConfig, "cleanup.policy", "compact"},
		{"later", kadm.AppendConfig, "cleanup.policy", "compact"},
		{"later", kadm.SetConfig, "message.timestamp.type", "CreateTime"},
		{"later.pending", kadm.SetConfig, "cleanup.policy", "delete"},
		{"later.pending", kadm.AppendConfig, "cleanup.policy", "delete"},
	} {
		for _, alter := range []func(context.Context, []kadm.AlterConfig, ...string) (kadm.AlterConfigsResponses, error){admin.AlterTopicConfigs, admin.ValidateAlterTopicConfigs} {
			answers, err := alter(t.Context(), []kadm.AlterConfig{{Op: c.op, Name: c.name, Value: &c.value}}, c.topic)
			if err != nil || !errors.Is(answers[0].Err, kerr.PolicyViolation) {
				t.Errorf("%+v: got %v and %v", c, answers, err)
			}
		}
	}
}

func (b *inputBed) admin() *kadm.Client {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
	b.check(err)
	b.t.Cleanup(client.Close)
	return kadm.NewClient(client)
}

// The input exists before its timers, and has the broker's defaults.
func TestTimerInput_KeepsItsShape(t *testing.T) {
	b := newInputBed(t, Options{Declared: []DeclaredTopic{{Name: "later", Configs: map[string]string{"retention.ms": "-1"}}}})
	b.send("old")
	b.start(Options{Timers: laterToDue})
	b.awaitDue("old")
	admin := b.admin()
	wantReshapingRefused(t, admin)
	succeed := func(answers kadm.AlterConfigsResponses, err error) {
		b.check(err)
		b.check(answers[0].Err)
		wantInputShape(t, b.Store())
	}
	succeed(admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: "log.cleanup.policy", Value: new("compact")}}))
	succeed(admin.AlterTopicConfigsState(t.Context(), nil, "later")) // That deletes all settings.
	succeed(admin.AlterBrokerConfigsState(t.Context(), nil))
	succeed(admin.AlterTopicConfigsState(t.Context(), nil, "later.pending"))
	b.send("new")
	b.awaitDue("old", "new")
}

// The destination is missing, so the timers have no table yet, and create a deleted input only after their pause.
func TestTimerInput_CreatedByClient(t *testing.T) {
	b := newInputBed(t, Options{Timers: laterToDue, Partitions: 3, AutoCreateTopics: true})
	wantInputShape(t, b.Store())
	admin := b.admin()
	autoCreate := func(name string) int16 {
		p := newPipeline(t, b.Broker)
		defer p.Close()
		req := metadataOfTopic(name)
		req.AllowAutoTopicCreation = true
		return roundTrip[*kmsg.MetadataResponse](p, req).Topics[0].ErrorCode
	}
	if code := autoCreate("later.pending"); code != errorcode.UnknownTopicOrPartition {
		t.Errorf("a client that asks for the missing table gets the code %d", code)
	}
	for _, c := range []struct {
		partitions int32
		configs    map[string]*string
		want       error
	}{
		{3, nil, kerr.PolicyViolation},
		{1, map[string]*string{"cleanup.policy": new("compact")}, kerr.PolicyViolation},
		{-1, nil, nil},
	} {
		var err error
		until(t, "the client comes before the timers", func() bool {
			if err := b.Store().DeleteTopic(t.Context(), "later"); !errors.Is(err, oncelog.ErrUnknownPartition) {
				b.check(err)
			}
			autoCreate("later")
			_, err = admin.CreateTopic(t.Context(), c.partitions, 1, c.configs, "later")
			if errors.Is(err, kerr.TopicAlreadyExists) {
				wantInputShape(t, b.Store())
			}
			return !errors.Is(err, kerr.TopicAlreadyExists)
		})
		if !errors.Is(err, c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
	wantInputShape(t, b.Store())
	b.send("a")
	b.awaitDue("a")
}

func TestTimerInput_KeepsItsShapeInCluster(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	k := newBed(t, Options{Timers: laterToDue, Declared: []DeclaredTopic{{Name: "due"}}})
	client := k.client()
	if err := client.ProduceSync(t.Context(), timerRecord("a", "0", "a")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	until(t, "the timer has fired", func() bool { return len(dueValues(t, k.running[k.leader()].Store())) == 1 })
	k.inOneTerm(func(c *checks, _, follower int32) {
		req := &kmsg.CreatePartitionsRequest{Version: 3, TimeoutMillis: 5000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "later", Count: 3}}}
		code := at[*kmsg.CreatePartitionsResponse](k, follower, req).Topics[0].ErrorCode
		c.that(code == errorcode.InvalidPartitions, "a follower answers with the code %d", code)
	})
	wantReshapingRefused(t, kadm.NewClient(client))
	wantInputShape(t, k.running[k.leader()].Store())
}

func TestTimerInput_DeclaredWithCreateTime(t *testing.T) {
	o := Options{Timers: laterToDue, Declared: []DeclaredTopic{{Name: "later", Configs: map[string]string{"message.timestamp.type": "CreateTime"}}}}
	if err := o.checkTimers(); !errors.Is(err, oncelog.ErrInvalidOptions) {
		t.Errorf("got %v, want ErrInvalidOptions", err)
	}
}
