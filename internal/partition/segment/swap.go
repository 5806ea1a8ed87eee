package segment

import (
	"errors"
	"io/fs"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Swap replaces consecutive segments by cleaned ones, with the names that Kafka uses. The directory
// is synced between the steps, because a crash may keep any part of one:
//
//	Commit  1  all files of the new segments are there, as .cleaned      after a crash: the old segments
//	        2  all but the first .log become .swap
//	        3  the first .log becomes .swap                              after a crash: the new segments
//	Finish  4  the files of the old segments are removed
//	        5  each .log.swap loses its suffix, the lowest first
//	        6  the indexes lose their suffix
//
// List explains how each state is read. A Swap is not safe for concurrent use.
type Swap struct {
	New []*Segment // readable from the end of Commit on

	env     *Environment
	old     []*Segment
	cleaned []*Cleaned
	steps   []func() error // of Finish, that are not done yet
}

// NewSwap returns the swap of old segments for finished ones.
func NewSwap(env *Environment, old []*Segment, cleaned []*Cleaned) *Swap {
	w := &Swap{env: env, old: old, cleaned: cleaned}
	for _, c := range cleaned {
		f := SegmentFiles{Base: c.Base, Size: c.size}
		for k := range f.Paths {
			if c.has(Kind(k)) {
				f.Paths[k] = env.path(c.Base, Kind(k), SuffixSwap)
			}
		}
		s := OpenSealed(env, f)
		s.txnSum.Store(txnSumOf(c.txns.AppendTo(nil, 0)))
		w.New = append(w.New, s)
	}
	w.steps = []func() error{w.sync, w.removeOld, w.sync}
	for _, s := range w.New {
		w.steps = append(w.steps, func() error { return s.settle(KindLog, KindLog) }, w.sync)
	}
	for _, s := range w.New {
		w.steps = append(w.steps, func() error { return s.settle(KindOffsetIndex, KindTxnIndex) })
	}
	w.steps = append(w.steps, w.sync)
	return w
}

// sync makes the names durable. After an error they are still true, and the step can be repeated.
func (w *Swap) sync() error { return vfs.SyncCause(w.env.FS.SyncDir(w.env.Dir)) }

// Commit decides the swap. After an error the old segments are still the log. Otherwise readers
// must be given the new segments, the old ones must be retired, and Finish must follow.
func (w *Swap) Commit() error {
	if err := w.sync(); err != nil {
		return vfs.NoSpace(err)
	}
	for i, c := range w.cleaned {
		for k := KindLog; k < KindSnapshot; k++ {
			var err error
			if !c.has(k) {
				err = w.env.FS.Remove(w.env.path(c.Base, k, SuffixCleaned))
			} else if i > 0 || k != KindLog {
				err = w.mark(c, k)
			}
			if err != nil {
				return vfs.NoSpace(err)
			}
		}
	}
	if err := w.sync(); err != nil {
		return vfs.NoSpace(err)
	}
	return vfs.NoSpace(w.mark(w.cleaned[0], KindLog))
}

func (w *Swap) mark(c *Cleaned, k Kind) error {
	return w.env.FS.Rename(w.env.path(c.Base, k, SuffixCleaned), w.env.path(c.Base, k, SuffixSwap))
}

// Finish completes the swap. After an error it can be called again.
func (w *Swap) Finish() error {
	for ; len(w.steps) > 0; w.steps = w.steps[1:] {
		if err := w.steps[0](); err != nil {
			return vfs.NoSpace(err)
		}
	}
	return nil
}

func (w *Swap) removeOld() error {
	for _, s := range w.old {
		for k := KindLog; k < KindSnapshot; k++ {
			if err := w.env.FS.Remove(s.Path(k)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// settle gives the files of some kinds their final names. No reader opens the segment meanwhile.
func (s *Segment) settle(first, last Kind) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := first; k <= last; k++ {
		final := s.env.path(s.Base, k, SuffixNone)
		if s.Path(k) == final {
			continue
		}
		if err := s.env.FS.Rename(s.Path(k), final); err != nil {
			return err
		}
		s.pathsMu.Lock()
		s.paths[k] = final
		s.pathsMu.Unlock()
	}
	return nil
}

// RemoveUnfinished removes the files of swaps that were not committed; there must be no other. It
// removes the .cleaned files last, since they keep the others from being used. One that stayed
// would do the same to a later swap.
func RemoveUnfinished(env *Environment) error {
	entries, err := env.FS.ReadDir(env.Dir)
	if err != nil {
		return err
	}
	var names [suffixes][]string
	for _, e := range entries {
		if n, ok := ParseName(e.Name()); ok {
			names[n.Suffix] = append(names[n.Suffix], e.Name())
		}
	}
	l := Listing{dir: env.Dir}
	if err := l.remove(env.FS, names[SuffixSwap]); err != nil {
		return vfs.NoSpace(err)
	}
	return vfs.NoSpace(l.remove(env.FS, names[SuffixCleaned]))
}
