package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/log"
)

// readAround opens a partition that refuses to open because of damage, so that readers get
// what is not damaged. The log takes no appends and changes nothing. The returned error is
// refusal, joined with the reason if nothing can be read.
func (c *Catalog) readAround(m datadir.Member, clean bool, refusal error) (*log.Log, error) {
	if !errors.Is(refusal, log.ErrCorrupt) {
		return nil, refusal
	}
	o := c.logOptions(m, c.checkpoints.Get(m.Partition), clean)
	o.ReadOnly, o.ReadAround = true, true
	o.Checkpoints, o.Workers, o.Backing = nil, nil, nil
	o.Events = nil // refusal is reported by the caller
	var err error
	if !c.o.ReadOnly { // journal and mapped file will be overwritten
		o.Pieces = slices.Clone(o.Pieces)
		for i := range o.Pieces {
			b := make([]byte, o.Pieces[i].Length)
			err = errors.Join(err, o.Pieces[i].ReadAt(b, 0))
			o.Pieces[i].Source, o.Pieces[i].At = bytes.NewReader(b), 0
		}
	}
	if err == nil {
		var l *log.Log
		if l, err = log.Load(o); err == nil {
			return l, refusal
		}
	}
	return nil, fmt.Errorf("%w; nothing of it can be read: %w", refusal, err)
}

// abandon closes the log of a partition without writing anything.
func (p *partition) abandon() error {
	switch {
	case p.log != nil:
		return own(p.log).Abandon()
	case p.around != nil:
		return own(p.around).Abandon()
	}
	return nil
}
