package sim

import (
	"path/filepath"
	"strings"
	"syscall"

	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// breakSegments makes all writes to the segments of a partition fail, until repairSegments. The
// partition's batches in the journal then have to be saved elsewhere.
func (h *history) breakSegments(p *partition) {
	h.disk.broken = filepath.Join(dir, p.tp.String()) + "/"
	h.count.Broken++
	h.tracef("%s cannot be written", p.tp)
}

// repairSegments ends the failures of breakSegments.
func (h *history) repairSegments() {
	if h.disk.broken != "" {
		h.disk.broken = ""
		h.tracef("all can be written again")
	}
}

// isBroken reports whether the segments of a partition cannot be written.
func (h *history) isBroken(p *partition) bool {
	return h.disk.broken != "" && h.disk.broken == filepath.Join(dir, p.tp.String())+"/"
}

// expectedElsewhere is expected for partitions that can be written, while another one cannot.
// Failures of that one must not affect them.
func (h *history) expectedElsewhere(err error) bool {
	broken := h.disk.broken
	h.disk.broken = ""
	expected := h.expected(err)
	h.disk.broken = broken
	return expected
}

// failBroken returns the error of a write to a broken segment, or nil.
func (d *disk) failBroken(op faultfs.Op) error {
	if d.broken == "" || op.Kind != faultfs.Write && op.Kind != faultfs.Sync {
		return nil
	}
	if strings.HasPrefix(op.Name, d.broken) && strings.HasSuffix(op.Name, ".log") {
		return syscall.EIO
	}
	return nil
}
