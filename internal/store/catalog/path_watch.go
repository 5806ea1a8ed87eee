package catalog

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/vfs"
)

// pathInterval is how long a store may go on acknowledging records after a mount has hidden its directory.
const pathInterval = time.Second

// pathWatch is the task that fails the store when another volume has taken its path. Appends use files that are
// open, so they would succeed, and the next start would not find their records.
//
// A check in each append would cost a system call. A check only after appends would acknowledge the first records
// after a quiet time, so an idle store pays one Stat in each interval too. The task has a goroutine of its own,
// because that call can hang.
//
// The failure ends when the path is back, as after a deployment that has moved the directory. The store has written
// nothing elsewhere and still holds its lock, so ReopenStarved opens its partitions again.
type pathWatch struct {
	anchor *vfs.Anchor           // set by declare; nil in a read-only store
	taken  atomic.Pointer[error] // nil unless the path is taken
}

// declare adds the task to a catalog that has locked its directory, unless the anchor has nothing to check.
func (w *pathWatch) declare(c *Catalog, anchor *vfs.Anchor) {
	w.anchor = anchor
	if !anchor.CanCheckPath() {
		return
	}
	run := func(context.Context) { w.run(c) }
	task := &work.Task{Name: "path", Interval: pathInterval, OnlyIfDue: true, Run: work.Infallible(run)}
	c.tasks.upkeep = append(c.tasks.upkeep, c.Own(task)...)
}

func (w *pathWatch) run(c *Catalog) {
	err := w.recheck()
	if err == nil {
		err = w.anchor.CheckPath()
	}
	if err != nil { // It is repeated, because a change that was under way may add partitions.
		w.taken.Store(&err)
		c.failAll(err)
	}
}

// recheck is err, after it has ended the failure if the path is back.
func (w *pathWatch) recheck() error {
	if taken := w.taken.Load(); taken != nil && w.anchor.HasPath() {
		w.taken.CompareAndSwap(taken, nil)
	}
	return w.err()
}

// err returns the error with which the store has failed, or nil.
func (w *pathWatch) err() error {
	if err := w.taken.Load(); err != nil {
		return *err
	}
	return nil
}

// failAll disables the appends to all partitions.
func (c *Catalog) failAll(cause error) {
	if c.member != nil {
		_ = c.member.fail(cause) // The node gets the error from Member.Err.
		return
	}
	for _, p := range c.serving() {
		owner.Inside(p.log).Fail(cause)
	}
}
