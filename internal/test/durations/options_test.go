package durations

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/broker/brokertest"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/bucket"
	"github.com/oncelog/oncelog/txn"
	"github.com/oncelog/oncelog/txn/sqltx"
)

const weekInMilliseconds = 604800000

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func errorOf[T any](_ T, err error) error { return err }

// refused checks that an error is of a kind, and names a field.
func refused(t *testing.T, kind error, field string, err error) {
	t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), field+" is ") {
		t.Errorf("got %v, want %q for %s", err, kind, field)
	}
}

// openStore returns a store whose topic "jobs" has one record.
func openStore(t *testing.T, o oncelog.Options) *oncelog.Store {
	o.FS = oncelog.NewMemFS()
	s := must(oncelog.Open("data", o))
	t.Cleanup(func() { succeed(t, s.Close(context.Background())) })
	succeed(t, s.CreateTopic(t.Context(), "jobs", oncelog.TopicConfig{}))
	must(must(s.NewProducer(t.Context(), oncelog.ProducerOptions{})).SendAndWait(t.Context(), "jobs", oncelog.Message{}))
	return s
}

func TestOptions_OfStore(t *testing.T) {
	s, ctx := openStore(t, oncelog.Options{}), t.Context()
	open := func(o oncelog.Options) error { return errorOf(oncelog.Open(t.TempDir(), o)) }
	queue := oncelog.QueueOptions{Group: "workers", Topic: "jobs"}
	q := must(s.NewQueue(ctx, queue))
	job := must(q.Receive(ctx))
	handle := func(context.Context, *oncelog.Delivery, *oncelog.Txn) error { return nil }
	for field, err := range map[string]error{
		"Options.OnceWindow":                 open(oncelog.Options{OnceWindow: 300}),
		"Options.Transactions.Expiration":    open(oncelog.Options{Transactions: oncelog.TransactionOptions{Expiration: weekInMilliseconds}}),
		"Options.Compaction.Interval":        open(oncelog.Options{Compaction: oncelog.CompactionOptions{Interval: 15000}}),
		"Options.TimeoutMax":                 errorOf(txn.Open(ctx, txn.Options{TimeoutMax: 900000}, nil)),
		"InitOptions.Timeout":                errorOf(s.Transactions().InitProducerID(ctx, "id", txn.InitOptions{Timeout: 3600000})),
		"ProducerOptions.Linger":             errorOf(s.NewProducer(ctx, oncelog.ProducerOptions{Linger: 5})),
		"ProducerOptions.TransactionTimeout": errorOf(s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "id", TransactionTimeout: 60000})),
		"FetchOptions.WaitMax":               errorOf(s.Fetch(ctx, nil, oncelog.FetchOptions{WaitMax: 500})),
		"PoolOptions.DrainTimeout":           s.RunPool(ctx, oncelog.PoolOptions{Queue: queue, DrainTimeout: 5}, handle),
		"QueueOptions.LockTimeout":           errorOf(s.NewQueue(ctx, oncelog.QueueOptions{Group: "g", Topic: "jobs", LockTimeout: 3600000})),
		"ReleaseAfter":                       q.ReleaseAfter(ctx, 30, job),
		"Options.Timeout":                    errorOf(sqltx.Open(ctx, s, new(sql.DB), sqltx.Options{TransactionalID: "id", Timeout: 30})),
	} {
		refused(t, oncelog.ErrInvalidOptions, field, err)
	}
	refused(t, bench.ErrInvalidConfig, "Config.Length", errorOf(bench.Run(ctx, nil, bench.Config{Length: 5})))
	must(s.NewProducer(ctx, oncelog.ProducerOptions{Linger: 200 * time.Microsecond}))
	succeed(t, q.ReleaseAfter(ctx, 437*time.Microsecond+3, job))
}

func TestFetch_RestOfDeadline(t *testing.T) {
	s := openStore(t, oncelog.Options{})
	requests := []oncelog.FetchRequest{{Topic: "jobs"}}
	for range 200 {
		for deadline := time.Now().Add(100 * time.Microsecond); time.Now().Before(deadline); {
			results, err := s.Fetch(t.Context(), requests, oncelog.FetchOptions{WaitMax: time.Until(deadline)})
			succeed(t, err)
			results[0].Close()
		}
	}
}

func TestPool_DelayWithoutUnit(t *testing.T) {
	for _, failure := range []error{oncelog.RetryAfter(30, nil), errors.New("the backoff applies")} {
		var logged bytes.Buffer
		s := openStore(t, oncelog.Options{Logger: slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelError}))})
		ctx, stop := context.WithCancel(t.Context())
		o := oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: "g", Topic: "jobs"}, Backoff: func(int) time.Duration { return 1000 }}
		attempts := 0
		succeed(t, s.RunPool(ctx, o, func(context.Context, *oncelog.Delivery, *oncelog.Txn) error {
			attempts++
			time.AfterFunc(50*time.Millisecond, stop)
			return failure
		}))
		if attempts != 1 || !strings.Contains(logged.String(), "multiply the number by its unit") {
			t.Errorf("%v: got %d attempts and the log %q, want one attempt and an error", failure, attempts, &logged)
		}
	}
}

func TestTopicConfig_OfProgram(t *testing.T) {
	s, ctx := openStore(t, oncelog.Options{}), t.Context()
	c := oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: weekInMilliseconds}
	change := func(stored *oncelog.TopicConfig) error {
		*stored = c
		return nil
	}
	for _, err := range []error{c.Validate(), s.CreateTopic(ctx, "new", c), s.EnsureTopic(ctx, "new", c), s.EnsureTopic(ctx, "jobs", c),
		s.ChangeTopic(ctx, "jobs", replace.With(c)), s.ChangeTopic(ctx, "jobs", change)} {
		refused(t, oncelog.ErrInvalidConfig, "TopicConfig.RetentionAge", err)
	}
}

// keepsWorking changes other fields of a topic with a retention that a program could not set.
func keepsWorking(t *testing.T, s *oncelog.Store, topic string) {
	t.Helper()
	before := must(s.Topic(topic)).Config
	succeed(t, s.EnsureTopic(t.Context(), topic, before))
	succeed(t, s.ChangeTopic(t.Context(), topic, replace.With(before)))
	succeed(t, s.ChangeTopic(t.Context(), topic, func(c *oncelog.TopicConfig) error {
		c.SegmentAge = time.Hour
		return nil
	}))
	refused(t, oncelog.ErrInvalidConfig, "TopicConfig.RetentionAge", s.ChangeTopic(t.Context(), topic, func(c *oncelog.TopicConfig) error {
		c.RetentionAge *= 2
		return nil
	}))
	if after := must(s.Topic(topic)).Config; after.RetentionAge != before.RetentionAge || after.SegmentAge != time.Hour {
		t.Errorf("the configuration %+v has become %+v", before, after)
	}
}

func TestTopicConfig_Recorded(t *testing.T) {
	elsewhere, ctx := oncelog.NewMemFS(), t.Context()
	succeed(t, elsewhere.Mkdir("bucket", 0o700))
	b := must(bucket.NewDir(elsewhere, "bucket"))
	s := openStore(t, oncelog.Options{Tier: oncelog.TierOptions{Bucket: b}})
	old := catalog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: weekInMilliseconds, TimestampAfterMax: 3600000}
	succeed(t, owner.Inside(s).Catalog().AlterTopic(ctx, "jobs", old))
	keepsWorking(t, s, "jobs")
	succeed(t, s.SyncTier(ctx))
	must(oncelog.Restore(ctx, b, "restored", oncelog.RestoreOptions{FS: oncelog.NewMemFS()}))
}

func TestClient_SendsMilliseconds(t *testing.T) {
	b, ctx := brokertest.StartWith(t, "", broker.Options{Topics: map[string]string{"segment.ms": "864"}}, "events"), t.Context()
	client := must(kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.ConsumeTopics("events"), kgo.FetchMaxWait(432*time.Millisecond),
		kgo.TransactionalID("id"), kgo.TransactionTimeout(4320*time.Millisecond)))
	defer client.Close()
	admin := kadm.NewClient(client)
	must(admin.CreateTopic(ctx, 1, 1, map[string]*string{"retention.ms": new("432")}, "brief"))
	altered := must(admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("2592")}}, "brief"))
	succeed(t, altered[0].Err)
	keepsWorking(t, b.Store(), "brief")
	succeed(t, client.BeginTransaction())
	succeed(t, client.ProduceSync(ctx, &kgo.Record{Topic: "events"}).FirstErr())
	succeed(t, client.EndTransaction(ctx, kgo.TryCommit))
	succeed(t, client.PollFetches(ctx).Err())
}

func TestOptions_OfLog(t *testing.T) {
	wrong := log.Options{Config: log.Config{SegmentAge: 3600}}
	refused(t, log.ErrInvalidOptions, "Config.SegmentAge", errorOf(log.Open(t.TempDir(), wrong)))
	reported := make(chan error, 1)
	l := must(log.Open(t.TempDir(), log.Options{Events: func(e log.Event) {
		if e.Err != nil {
			reported <- e.Err
		}
	}}))
	l.SetConfig(wrong.Config)
	if age := l.Config().SegmentAge; age != log.DefaultSegmentAge {
		t.Fatalf("SetConfig has applied %v", age)
	}
	refused(t, log.ErrInvalidOptions, "Config.SegmentAge", <-reported)
	must(l.Close(t.Context()))
}

func TestOptions_OfBroker(t *testing.T) {
	for field, o := range map[string]broker.Options{
		"Options.LoginMax":              {LoginMax: 3600},
		"Options.Listeners[0].LoginMax": {Listeners: []broker.Listener{{LoginMax: 3600}}},
		"Options.Groups.InitialDelay":   {Groups: broker.GroupOptions{InitialDelay: 3000}},
		"Options.OffsetsRetention":      {Store: oncelog.Options{OffsetsRetention: 30 * 86400000}},
	} {
		refused(t, oncelog.ErrInvalidOptions, field, errorOf(broker.Start("", o)))
	}
	refused(t, oncelog.ErrInvalidOptions, "Options.IdleMax", errorOf(broker.New(openStore(t, oncelog.Options{}), broker.Options{IdleMax: 600000})))
}

func TestOptions_OfNode(t *testing.T) {
	open := func(window time.Duration) (*cluster.Node, error) {
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		return cluster.Open("data", cluster.Options{Node: 1, Peers: map[int32]string{1: listener.Addr().String()}, Listener: listener,
			URL: "http://127.0.0.1:8080", Store: oncelog.Options{FS: oncelog.NewMemFS(), OnceWindow: window}})
	}
	refused(t, oncelog.ErrInvalidOptions, "Options.OnceWindow", errorOf(open(300)))
	n := must(open(0))
	refused(t, oncelog.ErrInvalidOptions, "ForwarderOptions.Timeout", errorOf(cluster.NewForwarder(n, cluster.ForwarderOptions{Timeout: 15})))
	succeed(t, n.Close(t.Context()))
}
