package kill

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// failingJournals is the work of a child whose journal fails during a transaction.
const failingJournals = "failing journals"

// The lines of such a child. "sold" is followed by the number of transactions that are committed, and "unsynced"
// by the position and size of a write to the journal that no sync covers.
const (
	saysSold     = "sold"
	saysUnsynced = "unsynced"
	saysFailed   = "the journal has failed"
	saysReopened = "it has tried to reopen partitions"
)

// saleTopics get one record from each transaction. The child deletes scratchTopic.
var saleTopics = []string{"orders", "bills", "receipts"}

const scratchTopic = "scratch"

// journalOrders has the instructions for a child whose journal fails.
type journalOrders struct {
	Dir string
	Bug string // seeded bug of the child
}

// TestFailedJournal kills processes that delete a topic and reopen partitions after a sync of their journal has
// failed. The kernel may drop what that sync covered, so the test often erases it. Every transaction must be whole
// or absent, and every acknowledged one whole.
func TestFailedJournal(t *testing.T) {
	if err := killFailedJournals(t, max(*roundsFlag/5, 6), plant.None); err != nil {
		t.Fatal(err)
	}
}

func killFailedJournals(t *testing.T, kills int, bug plant.Bug) error {
	home, err := os.MkdirTemp(cmp.Or(*dirFlag, t.TempDir()), "journal")
	if err != nil {
		t.Fatal(err)
	}
	o := journalOrders{Dir: filepath.Join(home, "data"), Bug: string(bug)}
	for i := range kills {
		said, err := o.killChild(t.Context())
		if err != nil {
			t.Fatalf("kill %d in %s: %v", i, home, err)
		}
		acknowledged, err := o.learn(said, rand.IntN(4) > 0)
		if err != nil {
			t.Fatal(err)
		}
		if err := o.check(t.Context(), acknowledged); err != nil {
			return fmt.Errorf("after kill %d in %s: %w", i, home, err)
		}
	}
	return os.RemoveAll(home)
}

// killChild runs a child until its journal has failed, kills it during or after its next calls, and returns its lines.
func (o *journalOrders) killChild(ctx context.Context) (said []string, err error) {
	v, err := start(ctx, failingJournals, o)
	if err != nil {
		return nil, err
	}
	if err := v.await([]string{saysFailed, saysReopened}[rand.IntN(2)]); err != nil {
		return nil, err
	}
	time.Sleep(rand.N(10 * time.Millisecond))
	err = v.kill(func() error { return nil })
	return v.said, err
}

// learn returns the number of transactions that a child knew to be committed. With drop set, it erases the child's
// unsynced writes from the journal.
func (o *journalOrders) learn(said []string, drop bool) (acknowledged int, err error) {
	f, err := os.OpenFile(filepath.Join(o.Dir, wal.JournalFile), os.O_WRONLY, 0)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	for _, line := range said {
		var pos, size int64
		if _, err := fmt.Sscanf(line, saysSold+" %d", &acknowledged); err == nil {
			continue
		}
		if _, err := fmt.Sscanf(line, saysUnsynced+" %d %d", &pos, &size); err != nil || !drop {
			continue
		}
		if _, err := f.WriteAt(make([]byte, size), pos); err != nil {
			return 0, err
		}
	}
	return acknowledged, nil
}

func saleOptions() oncelog.Options {
	return oncelog.Options{JournalBytes: 256 << 10, SegmentBytes: 1 << 20}
}

// check opens the directory and counts the transactions.
func (o *journalOrders) check(ctx context.Context, acknowledged int) error {
	store, err := oncelog.Open(o.Dir, saleOptions())
	if err != nil {
		return err
	}
	_, sales, err := openShop(ctx, store)
	if err == nil && sales < acknowledged {
		err = fmt.Errorf("%d transactions were acknowledged, and %d are left", acknowledged, sales)
	}
	return errors.Join(err, store.Close(ctx))
}

// errTorn is the error for topics that have different numbers of committed records.
var errTorn = errors.New("a transaction is torn")

// openShop ends the last transaction, and returns a producer and the number of committed transactions.
func openShop(ctx context.Context, store *oncelog.Store) (p *oncelog.Producer, sales int, err error) {
	p, err = store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "shop"})
	if err == nil {
		err = store.Sync(ctx)
	}
	if err != nil {
		return nil, 0, err
	}
	for i, name := range saleTopics {
		r, err := store.NewReader(oncelog.ReaderOptions{Topic: name, Isolation: oncelog.ReadCommitted})
		if err != nil {
			return nil, 0, err
		}
		n := 0
		err = r.Scan(ctx, func(*oncelog.Record) error { n++; return nil })
		r.Close()
		if err != nil {
			return nil, 0, err
		}
		if i > 0 && n != sales {
			return nil, 0, fmt.Errorf("%w: %s has %d records, and %s has %d", errTorn, saleTopics[0], sales, name, n)
		}
		sales = n
	}
	return p, sales, nil
}

func sell(ctx context.Context, p *oncelog.Producer, topics ...string) error {
	return p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		for _, name := range topics {
			if _, err := tx.Send(ctx, name, oncelog.Message{Value: []byte("sale")}); err != nil {
				return err
			}
		}
		return nil
	})
}

// runFailingJournal is the child. It returns only after an error.
func runFailingJournal(ctx context.Context, line []byte) error {
	var o journalOrders
	if err := json.Unmarshal(line, &o); err != nil {
		return err
	}
	plant.Set(plant.Bug(o.Bug))
	var failing atomic.Bool
	options := saleOptions()
	options.FS = faultfs.New(vfs.Machine(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		const headerBytes = 8 << 10
		switch {
		case !failing.Load() || filepath.Base(op.Name) != wal.JournalFile:
		case op.Kind == faultfs.Write && op.Pos >= headerBytes:
			fmt.Println(saysUnsynced, op.Pos, op.Size)
		case op.Kind == faultfs.Sync:
			return syscall.EIO
		}
		return nil
	}})
	store, err := oncelog.Open(o.Dir, options)
	if err != nil {
		return err
	}
	all := append([]string{scratchTopic}, saleTopics...)
	for _, name := range all {
		if err := store.CreateTopic(ctx, name, oncelog.TopicConfig{}); err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
			return err
		}
	}
	p, sales, err := openShop(ctx, store)
	for i := rand.IntN(20); i >= 0 && err == nil; i-- {
		if err = sell(ctx, p, all...); err == nil {
			sales++
			fmt.Println(saysSold, sales)
		}
	}
	if err != nil {
		return err
	}

	failing.Store(true)
	limited, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if sell(limited, p, saleTopics...) == nil {
		return errors.New("a commit has succeeded without a sync of the journal")
	}
	fmt.Println(saysFailed)
	if err := store.DeleteTopic(ctx, scratchTopic); err != nil {
		return err
	}
	for _, i := range rand.Perm(len(saleTopics))[:1+rand.IntN(len(saleTopics)-1)] {
		fmt.Println("Reopen:", store.Reopen(limited, oncelog.TopicPartition{Topic: saleTopics[i]}))
	}
	fmt.Println(saysReopened)
	<-ctx.Done()
	return ctx.Err()
}
