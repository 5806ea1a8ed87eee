package sim

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// copies is what the model knows of copies of the store.
type copies struct {
	made int
	dir  string            // of the last copy; "" if there is none
	tree map[string]string // its files, by path; they must not change, whatever happens to the original
}

// instant has the high watermarks of all partitions at one moment, which is what readers see.
// For replicated logs one may be inside a batch, which is copied whole.
type instant map[topic.Partition]int64

func (h *history) instant() instant {
	at := instant{}
	for _, p := range h.partitions() {
		l, err := h.sys.partition(p.tp)
		if err != nil {
			continue
		}
		at[p.tp] = l.Frontiers().HighWatermark
		if i := p.index(at[p.tp]); i < len(p.log) && p.log[i].header.BaseOffset < at[p.tp] {
			at[p.tp] = p.log[i].next()
		}
	}
	return at
}

// copyStore sometimes copies the store during appends, and compares the copy with the model: it
// must have the state of a single moment.
func (h *history) copyStore() {
	s, ok := h.sys.(*store)
	if !ok || h.chance(0.5) {
		return
	}
	h.checkCopy()
	h.dropCopy()
	h.copies.made++
	to := fmt.Sprintf("copy%d", h.copies.made)
	instants := []instant{h.instant()}
	between := h.disk.DuringSync
	h.disk.DuringSync = func() {
		between()
		instants = append(instants, h.instant())
	}
	_, err := s.c.Snapshot(ctx, to)
	h.disk.DuringSync = between
	h.tracef("copy to %s: %v", to, err)
	if h.dead() {
		return
	}
	h.observeAll()
	if err != nil {
		if !h.expected(err) && !h.anyLatched() {
			h.fail("the store cannot be copied: %v", err)
		}
		for _, left := range []string{to, to + catalog.PartialSuffix} {
			if _, err := h.disk.Mem.Stat(left); !errors.Is(err, fs.ErrNotExist) {
				h.fail("a copy that failed leaves %s: %v", left, err)
			}
		}
		return
	}
	h.count.Copies++
	h.copies.dir, h.copies.tree = to, h.files(to)
	h.openCopy(to, instants)
}

// openCopy opens the last copy after a power loss, and compares it with the model.
func (h *history) openCopy(to string, instants []instant) {
	mem := h.disk.Mem.CrashClone(vfs.CrashOptions{})
	mem.SetCapacity(0)
	c, err := catalog.Open(catalog.Options{Dir: to, Log: log.Options{FS: mem, Now: h.clock, Replicated: h.setup.replicated}, Manual: true, Direct: true})
	if err != nil {
		h.fail("the copy does not open: %v", err)
	}
	found := instant{}
	for _, p := range h.partitions() {
		if _, err := h.sys.partition(p.tp); err != nil {
			continue // it is unavailable in both
		}
		l, err := c.Partition(p.tp)
		if err != nil {
			h.fail("%s does not open in the copy: %v", p.tp, err)
		}
		found[p.tp] = l.Frontiers().LogEnd
		h.compareCopy(p, l)
	}
	if !slices.ContainsFunc(instants, func(i instant) bool { return maps.Equal(i, found) }) {
		h.fail("the copy ends at %v, and readers saw %v", found, instants)
	}
	if err := c.Close(ctx); err != nil {
		h.fail("the copy does not close: %v", err)
	}
}

// compareCopy compares a partition of a copy with the model as it was when the copied log ended
// there.
func (h *history) compareCopy(p *partition, l *log.Log) {
	f := l.Frontiers()
	if f.LogEnd > p.end() || !p.boundary(f.LogEnd) {
		h.fail("%s ends at %d in the copy, which was never its end", p.tp, f.LogEnd)
	}
	if f.LogStart < p.start || f.LogStart > max(p.start, p.startMax) {
		h.fail("%s starts at %d in the copy, it was set to %d (or %d)", p.tp, f.LogStart, p.start, p.startMax)
	}
	then := newPartition(p.tp, p.config, p.replicated)
	then.log, then.start = slices.Clone(p.log[:p.index(f.LogEnd)]), f.LogStart
	if then.refold(); p.cleaning {
		h.notePass(p, h.log(p))
	}
	then.passes = slices.Clone(p.passes)
	if stable := then.lastStable(f.LogStart, f.HighWatermark); f.LastStable != stable {
		h.fail("%s has %+v in the copy, and the last stable offset should be %d", p.tp, f, stable)
	}
	if e := l.EpochFor(f.LogEnd); !p.replicated && (e <= p.given || e <= l.EpochFor(f.LogEnd-1)) {
		h.fail("%s continues in leader epoch %d in the copy; the original began %d", p.tp, e, p.given)
	}
	h.scan(then, l)
	h.checkProducers(then, l.Producers(), " in the copy")
	if found, err := l.Aborted(then.start, then.end()); err != nil || f.LogStart < then.end() && !then.equalAborted(found, then.start, then.end(), f.LogStart) {
		h.fail("%s has aborted transactions %+v in the copy, %v, the model %+v", p.tp, found, err, then.state.aborted(then.start, then.end()))
	}
	h.checkTimes(then, l)
}

// checkCopy checks that the last copy did not change. It is durable, and shares only immutable
// files with the store.
func (h *history) checkCopy() {
	if h.copies.dir == "" {
		return
	}
	now := h.files(h.copies.dir)
	for path, content := range h.copies.tree {
		if now[path] != content {
			h.fail("%s of a copy has changed from %d to %d bytes", path, len(content), len(now[path]))
		}
	}
}

// dropCopy removes the last copy.
func (h *history) dropCopy() {
	for _, path := range slices.Backward(slices.Sorted(maps.Keys(h.copies.tree))) {
		if err := h.disk.Mem.Remove(path); err != nil {
			h.fail("remove a copy: %v", err)
		}
	}
	h.copies.dir, h.copies.tree = "", nil
}

// files returns the content of all files below a directory by path, with "" for directories.
func (h *history) files(dir string) map[string]string {
	all := map[string]string{dir: ""}
	entries, err := h.disk.Mem.ReadDir(dir)
	if err != nil {
		h.fail("a copy is gone: %v", err)
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if e.IsDir() {
			maps.Copy(all, h.files(path))
			continue
		}
		b, err := vfs.ReadFile(h.disk.Mem, path, 1<<30)
		if err != nil {
			h.fail("read a copy: %v", err)
		}
		all[path] = string(b)
	}
	return all
}
