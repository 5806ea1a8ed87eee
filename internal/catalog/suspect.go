package catalog

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
)

// suspects has the places at which the readings of a read-only opening have found damage. If another
// process writes, the files are read at different moments, and sound ones may not fit together.
type suspects map[suspect]bool

type suspect struct {
	partition   topic.Partition
	file        string
	pos, offset int64
}

// confirm returns wal.ErrBusy if a partition is refused for damage that no earlier reading has found.
// The caller then reads the directory again.
func (s suspects) confirm(list []*partition) (err error) {
	for _, p := range list {
		if !errors.Is(p.err, log.ErrCorrupt) {
			continue
		}
		at := suspect{partition: p.Partition}
		if d, ok := errors.AsType[*log.CorruptionError](p.err); ok {
			at.file, at.pos, at.offset = d.File, d.Pos, d.Offset
		}
		if !s[at] {
			s[at], err = true, fmt.Errorf("%w: %s seems damaged at another place each time", wal.ErrBusy, p.Partition)
		}
	}
	return err
}

// readConfirmed is read, with the check of confirm if another process may be writing.
func (c *Catalog) readConfirmed(suspected suspects) (*survey, error) {
	s, err := c.read()
	if err == nil && c.o.ReadOnly && !c.found.Clean {
		err = suspected.confirm(c.all())
	}
	return s, err
}
