package points

import (
	"context"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/store/datadir"
)

// Before a single store publishes a point, it writes a receipt to its directory. An older snapshot of the disk has
// an older receipt, and a repair removes it. So the receipt shows that the disk has lost nothing of a point, even
// after compaction has removed the records that could be compared.
//
// A receipt also stands for all earlier points, except for the kept ones. It names those, because its own point,
// which names them too, may never be published.

// writeReceipt records that the disk has all of a point, and reports whether it could. A point matters most when
// the disk is full or fails, so it is then published without a receipt.
//
// If the disk hangs, the write goes on alone when ctx ends. No other one begins until it has returned, so an older
// receipt never replaces a newer one.
func (w *Writer) writeReceipt(ctx context.Context, n Name, keeps []string) bool {
	if w.o.Cluster || !w.writingReceipt.CompareAndSwap(false, true) {
		return false
	}
	w.hasTriedReceipt = true
	r := datadir.Receipt{History: n.History.String(), Point: n.ID(), Keeps: keeps}
	_, err := wait.Run(ctx, func() error {
		defer w.writingReceipt.Store(false)
		return datadir.WriteReceipt(w.o.FS, w.o.Dir, r)
	})
	return err == nil
}

// receipt is what the disk shows about a point.
type receipt int

const (
	receiptNeedless receipt = iota // the nodes of a cluster write none, since no repair gives up their records
	receiptKept                    // the disk has the point's receipt, or a later one
	receiptLost                    // the disk was set back or repaired since, or is a copy
	receiptNone                    // the point has left none on this disk
)

// readReceipt returns what the disk shows about a point.
func (w *Writer) readReceipt(n Name, p *point) receipt {
	switch {
	case !p.Receipt && w.o.Cluster:
		return receiptNeedless
	case !p.Receipt: // a later receipt may be that of an unpublished point, which would have kept this one
		return receiptNone
	case w.hasReceipt(n):
		return receiptKept
	case w.o.Cluster: // only the founder can have it
		return receiptNone
	}
	return receiptLost
}

// hasReceipt reports whether the disk has the receipt of a point, or a later one.
func (w *Writer) hasReceipt(n Name) bool {
	r := w.storedReceipt()
	number, _, _ := strings.Cut(r.Point, "-")
	sequence, err := strconv.ParseInt(number, 10, 64)
	if err != nil || r.History != n.History.String() || sequence < n.Sequence {
		return false
	}
	if sequence == n.Sequence && r.Point != n.ID() { // an earlier attempt has left it, which had less and was not published
		return false
	}
	return true
}

// storedReceipt returns the receipt on the disk, or zero.
func (w *Writer) storedReceipt() datadir.Receipt {
	r, _ := datadir.ReadReceipt(w.o.FS, w.o.Dir) // one that cannot be read shows as little as a missing one
	return r
}
