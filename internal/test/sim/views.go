package sim

import (
	"bytes"
	"errors"

	"github.com/oncelog/oncelog/internal/segment"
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
}

// checkView reads in place what f has from an offset, compares the two, and holds the result until
// the next call. Before that it checks the result of the last call.
func (h *history) checkView(p *partition, l *log.Log, from int64, o log.ReadOptions, f *log.Fetched) {
	if v := h.view; v.log != nil && v.log.Failed() == nil { // opening a failed log again may cut its files
		h.compareView(v)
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
	h.view = heldView{l, mapped, bytes.Clone(f.Bytes())}
	h.compareView(h.view)
}

func (h *history) compareView(v heldView) {
	err := v.fetched.View(func() error {
		if !bytes.Equal(v.fetched.Bytes(), v.want) {
			return errors.New("they differ from a copy")
		}
		return nil
	})
	if err != nil {
		h.fail("%s: batches in place, up to %d: %v", v.log.Partition(), v.fetched.NextOffset(), err)
	}
}
