package txn_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

var (
	commitTV2 = txn.EndOptions{Commit: true, TV2: true}
	atOS      = log.Config{Durability: log.DurabilityOS}
)

// server is the broker of the example, with logs that can fail and be opened again.
type server struct {
	*broker
	t       *testing.T
	mem     *vfs.Mem
	disk    *faultfs.FS
	configs map[log.TopicPartition]log.Config
	losing  atomic.Pointer[rig.LosingSync]
	// isHasty makes Barrier open a log again if its sync fails, and sync the new one.
	isHasty bool
	mu      sync.Mutex // guards logs
}

// openLogs returns a server without a coordinator.
func openLogs(t *testing.T, mem *vfs.Mem, configs map[log.TopicPartition]log.Config) *server {
	s := &server{broker: &broker{logs: map[log.TopicPartition]*log.Log{}}, t: t, mem: mem, configs: configs}
	s.disk = faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if losing := s.losing.Load(); losing != nil {
			return losing.Before(op)
		}
		return nil
	}})
	for _, tp := range []log.TopicPartition{orders, invoices, state} {
		s.openLog(tp)
	}
	s.ids = must(log.Open("ids", log.Options{FS: s.disk}))
	t.Cleanup(func() { s.ids.Abandon() })
	return s
}

func openServer(t *testing.T, mem *vfs.Mem, configs map[log.TopicPartition]log.Config) *server {
	s := openLogs(t, mem, configs)
	s.start(txn.Options{})
	return s
}

func (s *server) start(o txn.Options) {
	s.coordinator = must(txn.Open(s.t.Context(), o, s))
	s.t.Cleanup(s.coordinator.Close)
}

func (s *server) openLog(tp log.TopicPartition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if failed := s.logs[tp]; failed != nil {
		_ = failed.Abandon()
	}
	l := must(log.Open(tp.String(), log.Options{FS: s.disk, Config: s.configs[tp]}))
	s.logs[tp] = l
	s.t.Cleanup(func() { l.Abandon() })
}

func (s *server) Partition(tp log.TopicPartition) (*log.Log, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.broker.Partition(tp)
}

func (s *server) All() iter.Seq[log.TopicPartition] {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Keys(maps.Clone(s.logs))
}

func (s *server) Barrier(ctx context.Context, set, _ []log.TopicPartition) error {
	for _, tp := range set {
		err := must(s.Partition(tp)).Sync(ctx)
		if err != nil && s.isHasty {
			s.openLog(tp)
			err = must(s.Partition(tp)).Sync(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// failSync makes a sync of a log fail, after skip others.
func (s *server) failSync(tp log.TopicPartition, skip int) {
	s.losing.Store(&rig.LosingSync{Mem: s.mem, Dir: tp.String(), Skip: skip})
}

func (s *server) init() batch.Producer {
	return must(s.coordinator.InitProducerID(s.t.Context(), "shop", txn.InitOptions{Wait: true}))
}

// send appends one record with version 2 of the protocol.
func (s *server) send(p batch.Producer, tp log.TopicPartition, sequence int32, o log.AppendOptions) error {
	l := must(s.Partition(tp))
	guard, first, err := l.Guard(p, sequence, true)
	if err == nil && first {
		err = s.coordinator.Enlist(s.t.Context(), "shop", p, []log.TopicPartition{tp})
	}
	if err != nil {
		return err
	}
	o.Guard = guard
	_, err = l.Append(s.t.Context(), recordOf(p, sequence), o)
	return err
}

func recordOf(p batch.Producer, sequence int32) batch.Batch {
	var builder batch.Builder
	builder.Reset(nil, batch.BuilderOptions{Producer: p, BaseSequence: sequence, Transactional: true})
	builder.Add(time.Now().UnixMilli(), nil, []byte("apples"))
	return must(builder.Finish())
}

// sell sends a record to both logs.
func (s *server) sell(p batch.Producer, sequence int32) {
	for _, tp := range []log.TopicPartition{orders, invoices} {
		must(tp, s.send(p, tp, sequence, log.AppendOptions{}))
	}
}

// commit repeats a commit for as long as its error says so.
func (s *server) commit(p batch.Producer) (err error) {
	for range 100 {
		_, err = s.coordinator.End(s.t.Context(), "shop", p, commitTV2)
		if class := txn.ClassOf(err); class != txn.ClassRetriable && class != txn.ClassUnknown {
			break
		}
		time.Sleep(time.Second)
	}
	return err
}

// wantSales checks that both logs have n committed records, and no ongoing transaction.
func (s *server) wantSales(n int) {
	s.t.Helper()
	for _, tp := range []log.TopicPartition{orders, invoices} {
		fetched := must(must(s.Partition(tp)).Read(0, log.ReadOptions{Isolation: log.ReadUncommitted}))
		committed, ongoing := 0, 0
		for b := range fetched.Batches() {
			if !b.IsControl() {
				ongoing++
				continue
			}
			marker, _, err := batch.ReadMarker(b)
			if must(marker, err).Commit {
				committed += ongoing
			}
			ongoing = 0
		}
		fetched.Close()
		if committed != n || ongoing != 0 {
			s.t.Errorf("%s has %d committed and %d ongoing records, want %d and 0", tp, committed, ongoing, n)
		}
	}
}

// afterPowerLoss returns the server that starts on what is durable.
func (s *server) afterPowerLoss() *server {
	return openServer(s.t, s.mem.CrashClone(vfs.CrashOptions{}), s.configs)
}

// A log loses the decision, a marker or the completion. It is opened again during the barrier, while End waits, or after
// End has returned.
func TestReplacedLog_CommitSurvives(t *testing.T) {
	type failure struct {
		tp   log.TopicPartition
		skip int
	}
	for _, f := range []failure{{orders, 0}, {invoices, 0}, {state, 0}, {state, 1}} {
		for _, when := range []string{"in the barrier", "while End waits", "after End"} {
			t.Run(fmt.Sprint(f, " ", when), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := openServer(t, vfs.NewMem(), nil)
					s.isHasty = when == "in the barrier"
					p := s.init()
					s.sell(p, 0)
					s.failSync(f.tp, f.skip)
					calling, cancel := context.WithTimeout(t.Context(), time.Minute)
					defer cancel()
					ended := make(chan error, 1)
					go func() {
						_, err := s.coordinator.End(calling, "shop", p, commitTV2)
						ended <- err
					}()
					time.Sleep(time.Second)
					if when == "after End" {
						time.Sleep(time.Minute)
					}
					if !s.losing.Load().HasFailed() {
						t.Fatal("no sync has failed")
					}
					if !s.isHasty {
						s.openLog(f.tp)
					}
					if err := <-ended; err != nil {
						must(p, s.commit(p))
					}
					s.wantSales(1)
					s.afterPowerLoss().wantSales(1)
				})
			})
		}
	}
}

func TestReplacedLog_LostRecords(t *testing.T) {
	for _, c := range []struct {
		name      string
		config    log.Config
		restarts  bool // The coordinator restarts during the transaction.
		sendAgain bool
		want      error
	}{
		{name: "not acknowledged", want: txn.ErrNotInTransaction},
		{name: "sent again", sendAgain: true},
		{name: "acknowledged", config: atOS, want: txn.ErrNotInTransaction},
		{name: "begun before a restart", restarts: true, want: txn.ErrNotInTransaction},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := openServer(t, vfs.NewMem(), map[log.TopicPartition]log.Config{invoices: c.config})
				p := s.init()
				s.sell(p, 0)
				must(p, must(s.Partition(invoices)).Sync(t.Context()))
				if c.restarts {
					s.coordinator.Close()
					s.start(txn.Options{})
				}
				s.failSync(invoices, 0)
				must(p, s.send(p, orders, 1, log.AppendOptions{}))
				must(p, s.send(p, invoices, 1, log.AppendOptions{NoWait: true}))
				if _, err := s.coordinator.End(t.Context(), "shop", p, commitTV2); !errors.Is(err, txn.ErrUnavailable) {
					t.Fatalf("the commit with a failed log returns %v", err)
				}
				s.openLog(invoices)
				if c.sendAgain {
					must(p, s.send(p, invoices, 1, log.AppendOptions{}))
				}
				if err := s.commit(p); !errors.Is(err, c.want) {
					t.Fatalf("the commit returns %v, want %v", err, c.want)
				}
				if c.want == nil {
					s.wantSales(2)
					return
				}
				p = must(s.coordinator.End(t.Context(), "shop", p, txn.EndOptions{TV2: true}))
				s.sell(p, 0)
				must(p, s.commit(p))
				s.wantSales(1)
			})
		})
	}
}

// A transaction log with os durability loses the epoch of a producer.
func TestReplacedLog_IdentityIsNotRepeated(t *testing.T) {
	s := openServer(t, vfs.NewMem(), map[log.TopicPartition]log.Config{state: atOS})
	given := []batch.Producer{s.init()}
	must(s, must(s.Partition(state)).Sync(t.Context()))
	s.failSync(state, 0)
	given = append(given, s.init())
	if err := must(s.Partition(state)).Sync(t.Context()); err == nil {
		t.Fatal("no sync has failed")
	}
	s.openLog(state)
	if p := s.init(); slices.Contains(given, p) {
		t.Errorf("%v is given out twice", p)
	}
}

func TestEnd_AfterTopicIsCreatedAgain(t *testing.T) {
	ctx := t.Context()
	store := must(oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), Direct: true, Durability: oncelog.DurabilityOS}))
	defer store.Close(ctx)
	must(store, store.CreateTopic(ctx, orders.Topic, oncelog.TopicConfig{}))
	p := must(store.Transactions().InitProducerID(ctx, "shop", txn.InitOptions{}))
	must(store.Append(ctx, orders, recordOf(p, 0), oncelog.AppendOptions{TransactionalID: "shop"}))
	must(store, store.DeleteTopic(ctx, orders.Topic))
	must(store, store.CreateTopic(ctx, orders.Topic, oncelog.TopicConfig{}))
	must(store.Transactions().End(ctx, "shop", p, commitTV2))
}
