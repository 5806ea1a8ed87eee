package sim

import (
	"errors"
	"math"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/log"
)

// WindowCounts reports in which situations the journal's window was closed. A wait that does not end hangs the history,
// and the model checks the prefix afterwards as it does after any other append.
type WindowCounts struct {
	Appends       int64 // that found the window closed
	NoSpace       int64 // those of them that a full disk then refused
	FailedJournal int64 // those of them that ended with the failure of the journal
	AtClose       int64 // calls of Close
}

func (c *WindowCounts) add(o WindowCounts) {
	c.Appends += o.Appends
	c.NoSpace += o.NoSpace
	c.FailedJournal += o.FailedJournal
	c.AtClose += o.AtClose
}

// noteAppend counts the result of an append that found the window closed.
func (c *WindowCounts) noteAppend(err error) {
	c.Appends++
	switch {
	case errors.Is(err, log.ErrNoSpace):
		c.NoSpace++
	case errors.Is(err, wal.ErrFailed):
		c.FailedJournal++
	}
}

// meetsClosedWindow reports whether a client's batch of this size would have to wait for the window now.
func meetsClosedWindow(l *log.Log, size int) bool {
	j := owner.Inside(l).Journal()
	return j != nil && j.IsWindowClosed() && !j.IsSmall(size)
}

// isWindowClosed reports whether the store's journal makes large appends wait now.
func (h *history) isWindowClosed() bool {
	return slices.ContainsFunc(h.partitions(), func(p *partition) bool {
		l, err := h.sys.partition(p.tp)
		return err == nil && meetsClosedWindow(l, math.MaxInt)
	})
}
