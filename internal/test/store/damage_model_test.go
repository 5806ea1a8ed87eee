package store

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/verdict"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// loadTree copies a directory of the machine into memory.
func loadTree(t testing.TB, mem *vfs.Mem, to, dir string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target := path.Join(to, strings.TrimPrefix(name, dir))
		if d.IsDir() {
			return mem.Mkdir(target, 0o755)
		}
		b, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		return vfs.WriteTemp(mem, target, b)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// memTree returns the content of all files below dir, except for the lock file.
func memTree(t testing.TB, mem *vfs.Mem, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	entries, err := mem.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if e.IsDir() {
			maps.Copy(all, memTree(t, mem, name))
			continue
		}
		b, err := vfs.ReadFile(mem, name, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		all[name] = string(b)
	}
	delete(all, path.Join(dir, ".lock"))
	return all
}

// partitionContent is everything that can be read from a partition.
type partitionContent struct {
	start, end int64
	stable     int64
	batches    map[int64]string // by base offset
	records    map[int64]string // of all batches, by offset
	committed  map[int64]string // of the batches that read_committed shows
	gaps       [][2]int64       // offsets for which readers got an error; the second is -1 if nothing follows
	refused    error            // why it takes no appends, or nil
}

// reported reports whether a reader gets an error for an offset.
func (c *partitionContent) reported(offset int64) bool {
	return slices.ContainsFunc(c.gaps, func(g [2]int64) bool { return offset >= g[0] && (g[1] < 0 || offset < g[1]) })
}

// behind returns where a reader at an offset can continue after an error, or -1.
func behind(at int64, err error) (int64, error) {
	next := int64(0)
	if bad, ok := errors.AsType[*oncelog.CorruptionError](err); ok {
		next = bad.ReadableFrom
	} else if remote, ok := errors.AsType[*log.RemoteError](err); ok {
		next = remote.LocalStart
	} else {
		return 0, fmt.Errorf("read at offset %d: %w", at, err)
	}
	if next >= 0 && next <= at {
		return 0, fmt.Errorf("no progress from offset %d: %w", at, err)
	}
	return next, nil
}

// readPartition reads a partition from its start, skipping all damage.
func readPartition(t testing.TB, s *oncelog.Store, tp oncelog.TopicPartition) (*partitionContent, error) {
	c := &partitionContent{batches: map[int64]string{}, records: map[int64]string{}, committed: map[int64]string{}}
	l, err := owner.Inside(s).Log(tp)
	if l == nil {
		return c, err
	}
	c.refused = err
	c.start, c.end, c.stable = l.Frontiers().LogStart, l.Frontiers().LogEnd, l.Frontiers().LastStable
	var records batch.Records
	for at := c.start; at >= 0 && at < c.end; {
		f, err := l.Read(at, log.ReadOptions{Replica: true})
		if err != nil {
			next, err := behind(at, err)
			if err != nil {
				return c, err
			}
			c.gaps = append(c.gaps, [2]int64{at, next})
			at = next
			continue
		}
		for b := range f.Batches() {
			c.batches[b.BaseOffset()] = string(b)
			for records.Reset(b); !b.IsControl() && records.Next(); {
				c.records[records.Record().Offset] = string(records.Record().Value)
			}
		}
		if f.NextOffset() <= at {
			return c, fmt.Errorf("the answer at offset %d is empty, the log ends at %d", at, c.end)
		}
		at = f.NextOffset()
		f.Close()
	}
	return c, c.readCommitted(t, s, tp)
}

// readCommitted reads what is committed, skipping all damage.
func (c *partitionContent) readCommitted(t testing.TB, s *oncelog.Store, tp oncelog.TopicPartition) error {
	r, err := s.NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{tp}, Isolation: oncelog.ReadCommitted})
	if err != nil {
		return err
	}
	defer r.Close()
	for at := int64(-1); ; {
		var failed error
		for record, err := range r.Records(t.Context()) {
			if failed = err; err != nil {
				break
			}
			c.committed[record.Offset] = string(record.Value)
		}
		if failed == nil {
			return nil
		}
		if at, err = behind(at, failed); err != nil || at < 0 {
			return err
		}
		if err := r.Seek(tp, at); err != nil {
			return err
		}
	}
}

// readStore opens a store and reads all of its partitions.
func readStore(t testing.TB, mem *vfs.Mem, readOnly bool) (map[oncelog.TopicPartition]*partitionContent, error) {
	s, err := oncelog.Open("d", oncelog.Options{FS: mem, ReadOnly: readOnly})
	if err != nil {
		return nil, err
	}
	all := map[oncelog.TopicPartition]*partitionContent{}
	for _, info := range s.Topics() {
		for _, i := range info.Partitions {
			tp := oncelog.TopicPartition{Topic: info.Name, Index: i}
			c, e := readPartition(t, s, tp)
			if e != nil {
				err = errors.Join(err, fmt.Errorf("%s: %w", tp, e))
			}
			all[tp] = c
		}
	}
	return all, errors.Join(err, s.Close(t.Context()))
}

// damagedStore is a store with one damaged partition.
type damagedStore struct {
	whole map[oncelog.TopicPartition]*partitionContent
	mem   *vfs.Mem // damaged
	tp    oncelog.TopicPartition
	hit   map[int64]bool // base offsets of the batches that may be lost
}

// compare returns what is lost without an error or without having been damaged, and what was
// not in the store before.
func (d *damagedStore) compare(got map[oncelog.TopicPartition]*partitionContent, repaired bool) (wrong []string) {
	for tp, want := range d.whole {
		c := got[tp]
		say := func(format string, a ...any) {
			if len(wrong) < 10 {
				wrong = append(wrong, tp.String()+" "+fmt.Sprintf(format, a...))
			}
		}
		if c == nil {
			say("is gone")
			continue
		}
		if repaired && (len(c.gaps) > 0 || c.refused != nil) {
			say("is repaired, and has errors at %v; it refuses with %v", c.gaps, c.refused)
		}
		if c.start > want.start || c.end < want.end && !c.reported(c.end) {
			say("has offsets %d to %d instead of %d to %d", c.start, c.end, want.start, want.end)
		}
		for base, b := range want.batches {
			if c.batches[base] == b {
				continue
			}
			if tp != d.tp || !d.hit[base] {
				say("lost batch %d, which was not damaged", base)
			}
			if !repaired && !c.reported(max(base, c.start)) {
				say("lost batch %d without an error", base)
			}
		}
		for base, s := range c.batches { // repairs replace batches by empty ones and markers
			if b := batch.Batch(s); base < want.end && want.batches[base] != s && !(repaired && (b.RecordCount() == 0 || b.IsControl())) {
				say("has another batch at %d", base)
			}
		}
		for offset, value := range c.committed {
			_, committed := want.committed[offset]
			if offset < want.end && want.records[offset] != value || offset < want.stable && !committed {
				say("shows %q at offset %d, which was %q, committed %v", value, offset, want.records[offset], committed)
			}
		}
		for offset := range want.committed {
			if _, ok := c.committed[offset]; !ok && (tp != d.tp || len(d.hit) == 0) {
				say("lacks the committed record %d", offset)
			}
		}
	}
	slices.Sort(wrong)
	return wrong
}

// check reads a damaged store, repairs it, and reads and writes it again.
func (d *damagedStore) check(t testing.TB, crashed bool) (wrong []string) {
	say := func(stage string, err error, more ...string) {
		if err != nil {
			more = append(more, err.Error())
		}
		for _, m := range more {
			wrong = append(wrong, stage+": "+m)
		}
	}
	say("opened again", sameVerdict(d.mem))
	damaged := false
	for _, readOnly := range []bool{true, false} {
		if crashed { // recovery cuts at the first damage
			break
		}
		got, err := readStore(t, d.mem.KillClone(), readOnly)
		say(fmt.Sprintf("opened, read-only %v", readOnly), err, d.compare(got, false)...)
		damaged = damaged || slices.ContainsFunc(slices.Collect(maps.Values(got)), func(c *partitionContent) bool { return len(c.gaps) > 0 })
	}
	before := memTree(t, d.mem, "d")
	report, err := oncelog.Repair(t.Context(), "d", oncelog.RepairOptions{FS: d.mem})
	if err == nil && damaged && !report.Needed() {
		err = errors.New("nothing is found")
	}
	if !maps.Equal(before, memTree(t, d.mem, "d")) {
		err = errors.Join(err, errors.New("looking changed something"))
	}
	say("look", err)
	needed := report.Needed()
	report, err = oncelog.Repair(t.Context(), "d", oncelog.RepairOptions{FS: d.mem, Apply: true})
	if err == nil && !report.Sound {
		err = fmt.Errorf("not all was repaired: %+v", report.Partitions)
	}
	if !needed && !maps.Equal(before, memTree(t, d.mem, "d")) {
		err = errors.Join(err, errors.New("a sound directory was changed"))
	}
	say("repair", err)
	if err != nil {
		return wrong
	}
	got, err := readStore(t, d.mem, false)
	say("repaired", err, d.compare(got, true)...)
	report, err = oncelog.Repair(t.Context(), "d", oncelog.RepairOptions{FS: d.mem})
	if err == nil && !report.Sound {
		err = fmt.Errorf("there is more: %+v", report.Partitions)
	}
	say("look again", err)
	say("append", d.append(t))
	return wrong
}

// sameVerdict returns an error if the store "d" shows something else after a kill and another event than at
// its first startup.
func sameVerdict(mem *vfs.Mem) error {
	seed := uint64(mem.Used())
	return rig.Directory(mem, "d", time.Now()).StableAfter(seed, verdict.Kill, verdict.Event(seed/512%uint64(verdict.Events)))
}

// append appends to all partitions of user topics.
func (d *damagedStore) append(t testing.TB) error {
	s, err := oncelog.Open("d", oncelog.Options{FS: d.mem})
	if err != nil {
		return err
	}
	for tp, want := range d.whole {
		if tp.Internal() {
			continue
		}
		a, e := s.Append(t.Context(), tp, recordsOf(batch.Plain, "next"), oncelog.AppendOptions{})
		if e == nil && a.BaseOffset < want.end {
			e = fmt.Errorf("offset %d was given out again", a.BaseOffset)
		}
		if e != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", tp, e))
		}
	}
	return errors.Join(err, s.Close(t.Context()))
}
