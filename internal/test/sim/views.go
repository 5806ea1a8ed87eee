package sim

import (
	"bytes"
	"errors"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// windows are so few and small that the reads of a history use and displace them.
var windows = segment.WindowLimits{Count: 3, Stride: vfs.WindowAlign, ReadMin: 64}

// heldView is a result that was read in place, and stays open while the history goes on.
type heldView struct {
	log     *log.Log
	fetched *log.Fetched
	want    []byte
	faulted bool // its pages have failed since
}

// checkView reads in place what f has from an offset, compares the two, and holds the result until
// the next call. Before that it checks the result of the last call.
func (h *history) checkView(p *partition, l *log.Log, from int64, o log.ReadOptions, f *log.Fetched) {
	if v := h.view; v.log != nil {
		h.compareView(v, v.faulted || v.log.Failed() != nil) // opening a failed log again ends its views
	}
	h.view.fetched.Close()
	h.view, o.InPlace = heldView{}, true
	mapped, err := l.Read(from, o)
	if err != nil {
		if !h.expected(err) {
			h.fail("%s cannot be read in place from %d: %v", p.tp, from, err)
		}
		return
	}
	h.view = heldView{log: l, fetched: mapped, want: bytes.Clone(f.Bytes())}
	h.compareView(h.view, false)
	if mapped.NextOffset()%4 == 0 { // no random number, so that reading does not change the history
		h.disk.Mem.FailWindows() // the next reads of these windows must work
		h.view.faulted = true
	}
}

// compareView checks that a result has its bytes, or with mayFault that it returns ErrFault.
func (h *history) compareView(v heldView, mayFault bool) {
	err := v.fetched.View(func() error {
		if !bytes.Equal(v.fetched.Bytes(), v.want) {
			return errors.New("they differ from a copy")
		}
		return nil
	})
	if err != nil && !(mayFault && errors.Is(err, log.ErrFault)) {
		h.fail("%s: batches in place, up to %d: %v", v.log.Partition(), v.fetched.NextOffset(), err)
	}
}
