package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog/txn"
)

// workerIDs is the common prefix of the transactional ids of a group's workers, which end with a number. RunPool and
// RunPipeline use the same ids after a restart, so that they find the transactions that a crash has left.
type workerIDs string

// ownIDs matches the transactional ids of Store.Transact, pools and pipelines, which include those of timers. It does not
// match those of package sqltx, because the program chooses them.
var ownIDs = regexp.MustCompile(`(?s)^oncelog-(transact|pool-.+|pipeline-.+)-(0|[1-9][0-9]*)$`)

func newWorkerIDs(kind, group string) workerIDs {
	return workerIDs("oncelog-" + kind + "-" + group + "-")
}

// nth returns the id of a worker.
func (ids workerIDs) nth(n int) string { return string(ids) + strconv.Itoa(n) }

// ongoing returns the ids that have an ongoing transaction. Open or an earlier call may have failed to abort it.
// If fewer workers run now, it would hold back all readers until it times out.
func (ids workerIDs) ongoing(s *Store) (found []string) {
	for _, d := range s.Transactions().List(txn.Filter{States: []txn.State{txn.Ongoing}}) {
		number, hasPrefix := strings.CutPrefix(d.TransactionalID, string(ids))
		if _, err := strconv.ParseUint(number, 10, 32); hasPrefix && err == nil {
			found = append(found, d.TransactionalID)
		}
	}
	return found
}

// longestTransaction returns the highest timeout that the producer of a worker may have.
func (s *Store) longestTransaction() time.Duration {
	if limit := s.options.Transactions.TimeoutMax; limit != 0 {
		return limit
	}
	return 15 * time.Minute
}

// warnings returns the logger for waits that the program would otherwise not notice.
func (s *Store) warnings() *slog.Logger { return cmp.Or(s.options.Logger, slog.Default()) }

// stopGrace is how long a pool or a pipeline waits for handlers and the store after it has ended the handlers' contexts.
const stopGrace = 5 * time.Second

var (
	errGoexit       = errors.New("the handler has called runtime.Goexit")
	errStillRunning = errors.New("a handler still runs, although its context has ended; it can no longer commit")
)

// afterTerm calls f when the store's term as the leader of a cluster ends, because the next leader may already be
// doing the same work. The returned function cancels that.
func (s *Store) afterTerm(f func()) (stop func() bool) {
	if m := s.catalog.Member(); m != nil {
		return context.AfterFunc(m.Term(), f)
	}
	return func() bool { return true }
}

// afterClose calls f when the store is closed, which a handler that is waiting would not notice. The returned function
// cancels that.
func (s *Store) afterClose(f func()) (stop func() bool) {
	return context.AfterFunc(s.catalog.Background(), f)
}

// contextErr is ctx.Err, except that it reports a deadline as soon as that has passed. A call that has taken its
// deadline from the context may notice it before the context does.
func contextErr(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if deadline, limited := ctx.Deadline(); limited && time.Until(deadline) <= 0 {
		return context.DeadlineExceeded
	}
	return nil
}

// unlessCausedBy returns err, or nil if it only reports that ctx has ended.
func unlessCausedBy(ctx context.Context, err error) error {
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil
	}
	return err
}

// recoverInto turns the panic of a handler into an error. Call it with defer.
func recoverInto(err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("the handler has panicked: %v\n%s", r, debug.Stack())
	}
}

// probe calls the methods of a handler's error that its caller will use. They panic if the error holds a nil pointer,
// and that must happen where the panic is recovered.
func probe(err error) {
	if err != nil {
		_ = err.Error()
		_ = errors.Is(err, errGoexit) // no handler has this error, so every cause is visited
		_, _ = errors.AsType[blamelessError](err)
	}
}
