package kill

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/ledger"
)

// ledgers is the work of a child that runs the workload of package ledger.
const ledgers = "ledgers"

// The lines of such a child.
const (
	saysLedgerWorks = "the ledger works"
	saysLedgerRight = "the ledger is right"
)

// ledgerOrders has the instructions for such a child.
type ledgerOrders struct {
	Home    string // has the store, and the file of the promises
	Seed    uint64
	Callers int
	Last    bool // it finishes the inputs
}

// TestLedger kills processes in which requests, a pool and four workers change the same rows. Each process first checks
// the store against the promises of all earlier ones.
func TestLedger(t *testing.T) {
	for left := max(*roundsFlag/3, 4); left > 0; left -= killsOfALife {
		home, err := os.MkdirTemp(cmp.Or(*dirFlag, t.TempDir()), "ledger")
		if err != nil {
			t.Fatal(err)
		}
		o := ledgerOrders{Home: home, Seed: uint64(left / killsOfALife)}
		for range min(left, killsOfALife) {
			o.Callers = []int{4, 16, 64}[rand.IntN(3)]
			killAfter(t, ledgers, o, saysLedgerWorks)
		}
		o.Last = true
		killAfter(t, ledgers, o, saysLedgerRight)
		if err := os.RemoveAll(home); err != nil {
			t.Fatal(err)
		}
	}
}

// runLedger is the child. It returns only after an error.
func runLedger(ctx context.Context, line []byte) error {
	var o ledgerOrders
	if err := json.Unmarshal(line, &o); err != nil {
		return err
	}
	options := oncelog.Options{JournalBytes: 4 << 20, SegmentBytes: 1 << 20}
	if o.Seed%3 == 2 {
		options.Durability = oncelog.DurabilityOS
	}
	store, err := oncelog.Open(filepath.Join(o.Home, "store"), options)
	if err != nil {
		return err
	}
	if err := ledger.Create(ctx, store, o.Seed); err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	book := &promiseFile{fail: fail}
	promises, err := book.open(filepath.Join(o.Home, "promises"))
	if err != nil {
		return err
	}
	bank, err := ledger.Open(ctx, store, promises, book)
	if err != nil {
		return err
	}
	if !o.Last {
		bank.Run(ctx, ledger.Load{Callers: o.Callers, Workers: 4, Clerks: 4})
		return context.Cause(ctx)
	}
	if err := bank.Finish(ctx, func() []ledger.Promise { return promises }); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	if len(promises) < promisesOfAChild {
		return fmt.Errorf("there are only %d promises", len(promises))
	}
	fmt.Println(saysLedgerRight)
	<-ctx.Done()
	return context.Cause(ctx)
}

// promisesOfAChild is the number of promises after which a child is killed.
const promisesOfAChild = 1500

// promiseFile is a ledger.Observer that writes a line for each promise to a file, which outlives the process.
type promiseFile struct {
	file  *os.File
	noted atomic.Int64
	fail  context.CancelCauseFunc
}

// open returns the promises of the earlier children, and removes a line that a kill has torn.
func (f *promiseFile) open(name string) (promises []ledger.Promise, err error) {
	f.file, err = os.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	text, errRead := os.ReadFile(name)
	if err := errors.Join(err, errRead); err != nil {
		return nil, err
	}
	text = text[:bytes.LastIndexByte(text, '\n')+1]
	for line := range bytes.Lines(text) {
		var p ledger.Promise
		if err := json.Unmarshal(line, &p); err != nil {
			return nil, err
		}
		promises = append(promises, p)
	}
	return promises, f.file.Truncate(int64(len(text)))
}

func (f *promiseFile) Note(p ledger.Promise) {
	if err := json.NewEncoder(f.file).Encode(p); err != nil {
		f.fail(err)
	}
	if f.noted.Add(1) == promisesOfAChild {
		fmt.Println(saysLedgerWorks)
	}
}

func (f *promiseFile) Count(string, int) {}

// Failed ends the process at once, because the kill would hide the error.
func (f *promiseFile) Failed(who string, err error) {
	fmt.Fprintf(os.Stderr, "%s: %v\n", who, err)
	os.Exit(1)
}
