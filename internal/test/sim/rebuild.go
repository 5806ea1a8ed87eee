package sim

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// readOnly returns the options to read a partition in a copy of the directory.
func (h *history) readOnly(mem *vfs.Mem, p *partition) log.Options {
	o := log.Options{FS: mem, Dir: filepath.Join(dir, p.tp.String()), Partition: p.tp, Config: p.config, ReadOnly: true, Now: h.clock}
	return owner.Inside(&o).With(loghost.Options{
		OwnOnly: len(p.passes) == 0, Clean: true,
		Points: log.Points{RecoveryPoint: p.end(), LogStart: p.start, HighWatermark: p.end()},
	})
}

// inspect checks the files that a clean close left: Verify finds no damage, and the logs give
// the same state without indexes and snapshots.
func (h *history) inspect() {
	mem := h.disk.Mem.KillClone()
	for _, p := range h.partitions() {
		report, err := log.Verify(context.Background(), h.readOnly(mem, p), log.VerifyOptions{})
		if err != nil {
			h.fail("%s: verify: %v", p.tp, err)
		}
		for _, f := range report.Findings {
			if f.Severity == log.SeverityDamage {
				h.fail("%s: verify finds %+v", p.tp, f)
			}
		}
		if h.setup.compacting {
			h.loseSegment(mem.KillClone(), p)
		} else if !p.config.Compact { // otherwise a misplaced batch can look like a gap of compaction
			h.damage(mem.KillClone(), p)
		}
		h.rebuild(mem, p)
	}
}

// rebuilt describes a log that rebuild opened.
const rebuilt = ", rebuilt from its batches alone,"

// rebuild opens a log without the files that can be rebuilt from it.
func (h *history) rebuild(mem *vfs.Mem, p *partition) {
	o := h.readOnly(mem, p)
	entries, err := mem.ReadDir(o.Dir)
	if err != nil {
		h.fail("%s: %v", p.tp, err)
	}
	if _, err := mem.Stat(filepath.Join(o.Dir, segment.FileName(0, segment.KindLog))); err != nil {
		return // the first segment is deleted, and nothing could replace the snapshot
	}
	for _, e := range entries {
		if name := e.Name(); strings.HasSuffix(name, "index") || strings.HasSuffix(name, ".snapshot") {
			if err := mem.Remove(filepath.Join(o.Dir, name)); err != nil {
				h.fail("%s: %v", p.tp, err)
			}
		}
	}
	host := owner.Inside(&o).Host()
	host.Clean, host.Points.RecoveryPoint = false, 0
	l, err := owner.Inside(&o).Load()
	if err != nil {
		h.fail("%s does not open without indexes and snapshots: %v", p.tp, err)
	}
	h.scan(p, l)
	h.checkProducers(p, l.Producers(), rebuilt)
	h.checkTimes(p, l)
	if found, err := l.Aborted(p.start, p.end()); err != nil || p.start < p.end() && !p.equalAborted(found, p.start, p.end(), p.start) {
		h.fail("%s, rebuilt from its batches alone, has aborted transactions %+v (%v), the model %+v", p.tp, found, err, p.state.aborted(p.start, p.end()))
	}
	if f := l.Frontiers(); f.LastStable != p.lastStable(p.start, p.end()) {
		h.fail("%s, rebuilt from its batches alone, has %+v", p.tp, f)
	}
	if err := l.Abandon(); err != nil {
		h.fail("%s: %v", p.tp, err)
	}
}
