package durations

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn/sqltx"
)

var warning = regexp.MustCompile(`level=WARN msg="(\S+) is \d+, which means`)

// warnings collects the names of the options in the warnings of a logger.
type warnings struct {
	mu    sync.Mutex
	names []string
}

func (w *warnings) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if found := warning.FindSubmatch(line); found != nil {
		w.names = append(w.names, string(found[1]))
	}
	return len(line), nil
}

// expectWarnings returns a logger that must get one warning for each name, in this order, by the end of the test.
func expectWarnings(t *testing.T, names ...string) *slog.Logger {
	w := &warnings{}
	t.Cleanup(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if !slices.Equal(w.names, names) {
			t.Errorf("got warnings for %q, want %q", w.names, names)
		}
	})
	return slog.New(slog.NewTextHandler(w, nil))
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// noDatabase is a connector that fails.
type noDatabase struct{ driver.Connector }

var errNoDatabase = errors.New("no database")

func (noDatabase) Connect(context.Context) (driver.Conn, error) { return nil, errNoDatabase }

const weekInMilliseconds = 604800000

func TestOptions_OfStore(t *testing.T) {
	ctx := t.Context()
	logger := expectWarnings(t, "Options.OnceWindow", "Options.Transactions.Expiration", "TopicConfig.RetentionAge", "TopicConfig.SegmentAge",
		"ProducerOptions.Linger", "FetchOptions.WaitMax", "PoolOptions.DrainTimeout", "QueueOptions.LockTimeout")
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(expectWarnings(t, "Options.Timeout")) // Package sqltx has no logger.
	s, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), Logger: logger, OnceWindow: 300,
		Transactions: oncelog.TransactionOptions{Expiration: weekInMilliseconds}})
	succeed(t, err)
	succeed(t, s.CreateTopic(ctx, "orders", oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: weekInMilliseconds}))
	succeed(t, s.AlterTopic(ctx, "orders", oncelog.TopicConfig{SegmentAge: 3600}))
	for _, linger := range []time.Duration{200 * time.Microsecond, 5, 5} {
		_, err = s.NewProducer(ctx, oncelog.ProducerOptions{Linger: linger})
		succeed(t, err)
	}
	for _, wait := range []time.Duration{500, 500, time.Millisecond} {
		_, err = s.Fetch(ctx, nil, oncelog.FetchOptions{WaitMax: wait})
		succeed(t, err)
	}
	pool := oncelog.PoolOptions{DrainTimeout: 5, Queue: oncelog.QueueOptions{Group: "workers", Topic: "missing", LockTimeout: 3600000}}
	err = s.RunPool(ctx, pool, func(context.Context, *oncelog.Delivery, *oncelog.Txn) error { return nil })
	if !errors.Is(err, oncelog.ErrUnknownPartition) {
		t.Errorf("a pool without a topic: %v", err)
	}
	db := sql.OpenDB(noDatabase{})
	defer db.Close()
	if _, err = sqltx.Open(ctx, s, db, sqltx.Options{TransactionalID: "id", Timeout: 30}); !errors.Is(err, errNoDatabase) {
		t.Errorf("a producer without a database: %v", err)
	}
	succeed(t, s.Close(ctx))
}

func TestOptions_OfLogWithoutLogger(t *testing.T) {
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(expectWarnings(t, "Config.SegmentAge", "Config.ProducerExpiration"))
	l, err := log.Open(t.TempDir(), log.Options{Config: log.Config{SegmentAge: 3600}})
	succeed(t, err)
	l.SetConfig(log.Config{ProducerExpiration: 86400000})
	_, err = l.Close(t.Context())
	succeed(t, err)
}

func TestOptions_OfBroker(t *testing.T) {
	logger := expectWarnings(t, "Options.Listeners[0].LoginMax", "Options.Groups.InitialDelay", "Options.OffsetsRetention")
	b, err := broker.Start("", broker.Options{
		Listeners: []broker.Listener{{LoginMax: 3600}},
		Groups:    broker.GroupOptions{InitialDelay: 3000},
		Store:     oncelog.Options{Logger: logger, OffsetsRetention: weekInMilliseconds},
	})
	succeed(t, err)
	succeed(t, b.Close(t.Context()))
}

func TestOptions_OfNode(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	succeed(t, err)
	logger := expectWarnings(t, "Options.OnceWindow", "ForwarderOptions.Timeout")
	n, err := cluster.Open("data", cluster.Options{Node: 1, Peers: map[int32]string{1: listener.Addr().String()}, Listener: listener,
		URL: "http://127.0.0.1:8080", Store: oncelog.Options{FS: oncelog.NewMemFS(), Logger: logger, OnceWindow: 300}})
	succeed(t, err)
	_, err = cluster.NewForwarder(n, cluster.ForwarderOptions{Timeout: 15})
	succeed(t, err)
	succeed(t, n.Close(t.Context()))
}
