package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/txn"
)

// splitBroker copies a directory of Kafka, in which the transaction of stopped-4 is decided and
// has no marker yet, to a broker with two directories. The second has the transaction log.
func splitBroker(t *testing.T) (first, second string) {
	t.Helper()
	first, second = filepath.Join(t.TempDir(), "d1"), filepath.Join(t.TempDir(), "d2")
	err := os.CopyFS(first, os.DirFS("../../../testdata/kafka-4.1.2/unclean-prepare/crashed/data"))
	if err == nil {
		err = os.Mkdir(second, 0o755)
	}
	moveState(t, first, second)
	if err != nil {
		t.Fatal(err)
	}
	return first, second
}

func moveState(t *testing.T, from, to string) {
	t.Helper()
	for _, name := range []string{"__transaction_state-0", "__transaction_state-1"} {
		if err := os.Rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			t.Fatal(err)
		}
	}
}

// withStore opens a directory, calls look, and closes it.
func withStore(t *testing.T, dir string, o oncelog.Options, look func(*oncelog.Store)) {
	t.Helper()
	s, err := oncelog.Open(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	look(s)
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// The directories of a broker are opened one after the other. Neither may end or begin
// transactions that the other knows, and together they must complete what Kafka decided.
func TestTransactions_OfTwoDirectories(t *testing.T) {
	first, second := splitBroker(t)
	withStore(t, first, oncelog.Options{}, func(s *oncelog.Store) {
		c := s.Transactions()
		for what, err := range map[string]error{
			"new producer": func() error {
				_, err := s.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "stopped-4"})
				return err
			}(),
			"describe": func() error { _, err := c.Describe(t.Context(), "stopped-4"); return err }(),
			"abort":    c.Abort(t.Context(), "stopped-4"),
			"hanging":  func() error { _, err := c.Hanging(t.Context(), 1); return err }(),
			"missing":  owner.Inside(c).Missing(t.Context()),
		} {
			e, ok := errors.AsType[*oncelog.StateError](err)
			if !ok || !errors.Is(err, oncelog.ErrStateUnavailable) || e.Topic != "__transaction_state" || oncelog.ClassOf(err) != oncelog.ClassFatal {
				t.Errorf("%s: %v, want a *StateError that is fatal", what, err)
			}
		}
		if l, err := owner.Inside(s).Log(oncelog.TopicPartition{Topic: "orders", Index: 2}); err != nil || len(l.Ongoing()) != 1 {
			t.Errorf("orders-2: %v, want one open transaction", err)
		}
		u, held, err := s.Undecided(oncelog.TopicPartition{Topic: "orders", Index: 2})
		if err != nil || !held || u.TransactionalID != "" || !errors.Is(u.Unknown, oncelog.ErrStateUnavailable) {
			t.Errorf("undecided: %+v, %v, %v", u, held, err)
		}
	})
	withStore(t, second, oncelog.Options{}, func(s *oncelog.Store) {
		c := s.Transactions()
		_, err := s.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "stopped-4"})
		if !errors.Is(err, txn.ErrPartitionElsewhere) {
			t.Errorf("new producer where the partitions are absent: %v", err)
		}
		if d, err := c.Describe(t.Context(), "stopped-4"); err != nil || d.State != txn.PrepareCommit || len(d.Partitions) != 2 {
			t.Errorf("%+v, %v, want that it is committed and has no marker", d, err)
		}
	})
	moveState(t, second, first)
	withStore(t, first, oncelog.Options{}, func(s *oncelog.Store) {
		if d, err := s.Transactions().Describe(t.Context(), "stopped-4"); err != nil || d.State != txn.CompleteCommit {
			t.Errorf("%+v, %v, want that it is committed", d, err)
		}
		for index, want := range map[int32]int{1: 4, 2: 4} { // the same as with Kafka: recovered/truth
			r, err := s.NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{{Topic: "orders", Index: index}}, Isolation: oncelog.ReadCommitted})
			if err != nil {
				t.Fatal(err)
			}
			n := 0
			for _, err := range r.Records(t.Context()) {
				if err != nil {
					t.Fatal(err)
				}
				n++
			}
			if r.Close(); n != want {
				t.Errorf("orders-%d shows %d records, with Kafka %d", index, n, want)
			}
		}
	})
}

// The second of two partitions of the transaction log is in another directory. The checkpoint
// files list it, until Kafka writes them again. Without them the ids in the first partition
// show it, because all are where two partitions would have them.
func TestTransactions_LastPartitionElsewhere(t *testing.T) {
	for _, named := range []bool{true, false} {
		t.Run(fmt.Sprint("checkpoints ", named), func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "d")
			err := os.CopyFS(dir, os.DirFS("../../../testdata/kafka-4.1.2/txn/data"))
			if err == nil {
				err = os.RemoveAll(filepath.Join(dir, "__transaction_state-1"))
			}
			for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint", ".kafka_cleanshutdown"} {
				if err == nil && !named {
					err = os.Remove(filepath.Join(dir, name))
				}
			}
			if err != nil {
				t.Fatal(err)
			}
			for range 2 { // also after another restart
				withStore(t, dir, oncelog.Options{}, func(s *oncelog.Store) { checkLeftOpen(t, s) })
			}
		})
	}
}

// checkLeftOpen checks that the transactions of left-open-one and left-open-two, which are in
// the second partition, are neither ended nor reported as hanging.
func checkLeftOpen(t *testing.T, s *oncelog.Store) {
	t.Helper()
	c := s.Transactions()
	if _, err := c.Describe(t.Context(), "left-open-one"); !errors.Is(err, oncelog.ErrStateUnavailable) {
		t.Errorf("describe: %v", err)
	}
	if _, err := s.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "left-open-one"}); !errors.Is(err, oncelog.ErrStateUnavailable) {
		t.Errorf("new producer: %v", err)
	}
	found, err := c.Hanging(t.Context(), 1)
	if !errors.Is(err, oncelog.ErrStateUnavailable) {
		t.Errorf("hanging: %v", err)
	}
	for _, h := range found {
		if h.Partition.Topic != "hang" { // the first partition knows its producer
			t.Errorf("%+v is taken for hanging", h)
		}
	}
	if l, err := owner.Inside(s).Log(oncelog.TopicPartition{Topic: "orders", Index: 2}); err != nil || len(l.Ongoing()) != 1 {
		t.Errorf("orders-2: %v, want one open transaction", err)
	}
}

// One of a broker's disks has only a partition and not the identity of the node. The
// transactional id of its ongoing transaction is in another directory.
func TestTransactions_PartitionAlone(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(filepath.Join(dir, "orders-1"), os.DirFS("../../../testdata/kafka-4.1.2/txn/data/orders-1")); err != nil {
		t.Fatal(err)
	}
	withStore(t, dir, oncelog.Options{}, func(s *oncelog.Store) {
		c := s.Transactions()
		if found, err := c.Hanging(t.Context(), 1); len(found) > 0 || !errors.Is(err, oncelog.ErrStateUnavailable) {
			t.Errorf("hanging: %v, %v", found, err)
		}
		if err := c.EndHanging(t.Context(), txn.Hanging{Partition: oncelog.TopicPartition{Topic: "orders", Index: 1}, Producer: batch.Producer{ID: 18}, First: 256}); !errors.Is(err, oncelog.ErrStateUnavailable) {
			t.Errorf("end hanging: %v", err)
		}
		if groups, err := s.Groups().List(t.Context()); !errors.Is(err, oncelog.ErrStateUnavailable) {
			t.Errorf("groups: %v, %v", groups, err)
		}
	})
}

// A topic that was deleted here must not be treated as one in another directory.
func TestTransactions_TopicDeletedOfKafka(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	if err := os.CopyFS(dir, os.DirFS("../../../testdata/kafka-4.1.2/txn/data")); err != nil {
		t.Fatal(err)
	}
	withStore(t, dir, oncelog.Options{}, func(s *oncelog.Store) {
		p, err := s.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "x"})
		if err != nil {
			t.Fatal(err)
		}
		tx, err := p.Begin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		a, err := tx.SendTo(t.Context(), oncelog.TopicPartition{Topic: "orders"}, oncelog.Message{Value: []byte("1")})
		if err == nil {
			_, err = a.Wait(t.Context())
		}
		if err == nil {
			err = s.DeleteTopic(t.Context(), "orders")
		}
		if err == nil {
			err = tx.Abort(t.Context())
		}
		if err != nil {
			t.Error(err)
		}
		if err := p.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// Kafka left transactions ongoing in a topic that is then deleted here. After a restart the
// deletion must still be known, so that the transactional ids can continue.
func TestTransactions_TopicDeletedBeforeRestart(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	if err := os.CopyFS(dir, os.DirFS("../../../testdata/kafka-4.1.2/txn/data")); err != nil {
		t.Fatal(err)
	}
	o := oncelog.Options{Transactions: oncelog.TransactionOptions{Manual: true}} // their timeouts have passed
	withStore(t, dir, o, func(s *oncelog.Store) {
		if err := s.DeleteTopic(t.Context(), "orders"); err != nil {
			t.Fatal(err)
		}
	})
	for _, id := range []string{"left-open-one", "left-open-two"} { // each after a restart
		withStore(t, dir, o, func(s *oncelog.Store) {
			p, err := s.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: id})
			if err != nil {
				t.Fatal(err)
			}
			if err := p.Close(t.Context()); err != nil {
				t.Error(err)
			}
			if d, err := s.Transactions().Describe(t.Context(), id); err != nil || len(d.Partitions) > 0 {
				t.Errorf("%+v, %v, want that no transaction is open", d, err)
			}
		})
	}
	withStore(t, dir, o, func(*oncelog.Store) {})
	b, err := os.ReadFile(filepath.Join(dir, "oncelog.manifest"))
	if err != nil || strings.Contains(string(b), "orders") {
		t.Errorf("%v, the manifest still names the topic:\n%s", err, b)
	}
}

// A directory of a Kafka node without a transaction log: it may be in another directory, until
// the user creates one.
func TestTransactions_BeginInDirectoryOfKafka(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	if err := os.CopyFS(dir, os.DirFS("../../../testdata/kafka-4.1.2/plain/data")); err != nil {
		t.Fatal(err)
	}
	meta := "../../../testdata/kafka-4.1.2/plain/meta" // shows that the cluster has none
	withStore(t, dir, oncelog.Options{ReadOnly: true, MetadataDir: meta}, func(s *oncelog.Store) {
		if err := owner.Inside(s.Transactions()).Missing(t.Context()); err != nil {
			t.Errorf("with the metadata of the cluster: %v", err)
		}
		if groups, err := s.Groups().List(t.Context()); err != nil || len(groups) > 0 {
			t.Errorf("with the metadata of the cluster: %v, %v", groups, err)
		}
	})
	if _, err := oncelog.Open(dir, oncelog.Options{MetadataDir: dir}); err == nil {
		t.Error("a directory without the metadata log is taken for one that has it")
	}
	withStore(t, dir, oncelog.Options{}, func(s *oncelog.Store) {
		o := oncelog.ProducerOptions{TransactionalID: "x"}
		if _, err := s.NewProducer(t.Context(), o); !errors.Is(err, oncelog.ErrStateUnavailable) {
			t.Errorf("without a transaction log: %v", err)
		}
		if err := s.CreateTopic(t.Context(), "__transaction_state", oncelog.TopicConfig{}); err != nil {
			t.Fatal(err)
		}
		p, err := s.NewProducer(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		if err := p.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
