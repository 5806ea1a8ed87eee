package catalog

import (
	"context"
	"sync/atomic"
	"time"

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
type pathWatch struct {
	taken atomic.Pointer[error] // nil until the path is taken; it then stays, even if the path comes back
}

// declare adds the task to a catalog that has locked its directory, unless the anchor has nothing to check.
func (w *pathWatch) declare(c *Catalog, anchor *vfs.Anchor) {
	if !anchor.CanCheckPath() {
		return
	}
	run := func(context.Context) { w.run(c, anchor) }
	task := &work.Task{Name: "path", Interval: pathInterval, OnlyIfDue: true, Run: work.Infallible(run)}
	c.tasks.upkeep = append(c.tasks.upkeep, c.Own(task)...)
}

func (w *pathWatch) run(c *Catalog, anchor *vfs.Anchor) {
	if w.err() == nil {
		if err := anchor.CheckPath(); err != nil {
			w.taken.Store(&err)
		}
	}
	if err := w.err(); err != nil { // It is repeated, because a change that was under way may add partitions.
		c.failAll(err)
	}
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
		own(p.log).Fail(cause)
	}
}
