package consume

import (
	"fmt"
	"io"
	"math"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/consumerfilter"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/log"
)

// note writes a line to standard error.
func (c *consumer) note(format string, args ...any) {
	ui.Note(c.stderr, format, args...)
}

// reportLeftOut reports how many records were not shown, and why.
func (c *consumer) reportLeftOut() {
	var left consumerfilter.Skipped
	for _, p := range c.source.partitions {
		l := &p.view.Skipped
		left.Control, left.Aborted, left.Repeated = left.Control+l.Control, left.Aborted+l.Aborted, left.Repeated+l.Repeated
	}
	var all []string
	for _, l := range []struct {
		n          int64
		one, other string
	}{
		{left.Control, "control record", "control records"},
		{left.Aborted, "record of aborted transactions", "records of aborted transactions"},
		{left.Repeated, "record with an offset not above the one before", "records with an offset not above the one before"},
		{c.unmatched, "record that the filters do not match", "records that the filters do not match"},
	} {
		switch {
		case l.n == 1:
			all = append(all, "1 "+l.one)
		case l.n > 1:
			all = append(all, fmt.Sprintf("%d %s", l.n, l.other))
		}
	}
	if len(all) > 0 {
		c.note("left out: %s", strings.Join(all, ", "))
	}
}

// reportEnds reports why the records end before the files do.
func (c *consumer) reportEnds() {
	for _, p := range c.source.partitions {
		if p.failed != nil || p.until != math.MaxInt64 {
			continue
		}
		name := ""
		if len(c.source.partitions) > 1 {
			name = p.String() + ": "
		}
		c.reportEnd(p, name)
	}
	c.noteHeld(c.heldInFiles())
}

// ongoingMax is how many ongoing transactions are listed.
const ongoingMax = 10

func (c *consumer) reportEnd(p *partitionReader, name string) {
	f := p.log.Frontiers()
	if c.isolation == log.ReadCommitted && f.LastStable < f.LogEnd {
		c.note("%sstopped at the last stable offset %d, the log ends at %d", name, f.LastStable, f.LogEnd)
		ongoing := p.log.Ongoing()
		for _, t := range ongoing[:min(len(ongoing), ongoingMax)] {
			c.note("%stransaction of producer id %d, epoch %d: open since offset %d", name, t.Producer.ID, t.Producer.Epoch, t.First)
		}
		if n := len(ongoing) - ongoingMax; n > 0 {
			c.note("%s%d more transactions are open", name, n)
		}
	}
	if n := c.source.torn(p); n > 0 {
		c.note("%s%d bytes from offset %d on are no whole batches: recovery would cut them", name, n, f.LogEnd)
	}
}

// torn returns the number of written bytes after the end of a partition. It ignores files that
// another process has changed since the partition was loaded.
func (s *source) torn(p *partitionReader) (bytes int64) {
	sizes := map[int64]int64{} // of whole batches, by base offset
	for info := range p.log.Segments() {
		sizes[info.Base] = info.Bytes
	}
	end := p.log.Frontiers().LogEnd
	for _, f := range s.seen.Files {
		n, ok := segment.ParseName(filepath.Base(f.Path))
		size, kept := sizes[n.Offset]
		if filepath.Dir(f.Path) != filepath.Join(p.dir, p.String()) || !ok || n.Suffix != segment.SuffixNone || n.Offset < end && !kept {
			continue // of another partition, no segment, or below the log start
		}
		if f.Size <= size || !s.written(f.Path, size) {
			continue
		}
		if info, err := s.fs.Stat(f.Path); err == nil && info.ModTime().UnixNano() == f.Changed {
			bytes += f.Size - size
		}
	}
	return bytes
}

// tornLook is how many bytes after the last batch are checked. A torn batch begins with its
// header, so these are not all zeros.
const tornLook = 4 << 10

// written reports whether a file has anything but zeros at pos.
func (s *source) written(path string, pos int64) bool {
	f, err := s.fs.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	b := make([]byte, tornLook)
	n, err := f.ReadAt(b, pos)
	return (err == nil || err == io.EOF) && strings.Trim(string(b[:n]), "\x00") != ""
}
