package raftlog

import (
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// removals has the ways in which a store removes a segment.
var removals = map[string]func(vfs.FS) error{
	"removal": func(store vfs.FS) error { return store.Remove(segmentName) },
	"rename and removal": func(store vfs.FS) error {
		if err := store.Rename(segmentName, segmentName+".deleted"); err != nil {
			return err
		}
		return store.Remove(segmentName + ".deleted")
	},
	"replacement": func(store vfs.FS) error { return vfs.Replace(store, segmentName, nil) },
}

// renew continues with a new segment of the same name.
func (b *bulkBed) renew() {
	var err error
	b.segment, err = b.store.OpenFile(segmentName, os.O_RDWR|os.O_CREATE, 0o644)
	must(b.t, err)
	must(b.t, b.store.SyncDir("."))
	b.end = 0
}

// wantLinks deletes what the log has given up, and counts the links that are left.
func (b *bulkBed) wantLinks(want int) {
	b.t.Helper()
	must(b.t, b.log.Tidy())
	names, err := b.log.names()
	must(b.t, err)
	links := slices.DeleteFunc(names, func(name string) bool { return !isLink(name) })
	if len(links) != want {
		b.t.Fatalf("the log has the links %v, want %d", links, want)
	}
}

// trimAll trims the entries up to an index, and keeps their files.
func (b *bulkBed) trimAll(upTo uint64) {
	must(b.t, b.log.Mark(Progress{upTo, upTo}))
	must(b.t, b.log.Trim(upTo, 1<<30))
}

// Three segments have the same name one after the other, and other bytes at the same positions.
func TestLink_RemovalCopiesNothing(t *testing.T) {
	for name, remove := range removals {
		t.Run(name, func(t *testing.T) {
			b := newBulkBed(t)
			var ends []uint64
			for range 3 {
				for range 5 { // They take several files.
					b.write()
				}
				ends = append(ends, b.log.Tail())
				must(t, b.log.Mark(b.log.Progress()))
				must(t, remove(b.store))
				b.renew()
				b.wantEntries()
				b.wantEntriesAfterPowerLoss()
				_, err := b.segment.WriteAt(make([]byte, 100_000), 0) // No entry refers to this one.
				must(t, err)
				if b.hasCopy() {
					t.Fatal("the log has a copy")
				}
			}
			for i, end := range ends {
				b.trimAll(end - 1)
				b.wantLinks(len(ends) - i)
				b.trimAll(end)
				b.wantLinks(len(ends) - i - 1)
			}
		})
	}
}

// After each step of a removal the process is killed, or the power is lost. Recovery then cuts what has the name of
// the segment, which may still be the linked file.
func TestLink_InterruptedAtEveryStep(t *testing.T) {
	for name, remove := range removals {
		t.Run(name, func(t *testing.T) {
			for n, fired := 0, true; fired; n++ {
				for seed := range uint64(6) {
					b := newBulkBed(t)
					b.write()
					must(t, b.log.Mark(b.log.Progress()))
					b.disk.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{N: n, Forever: true}}})
					_ = remove(b.store) // The entries must survive any outcome.
					fired = b.disk.Fired()
					left := b.mem.KillClone()
					if seed > 0 {
						left = b.mem.CrashClone(vfs.CrashOptions{Rand: rand.New(rand.NewPCG(seed, 1)), KeepUnsynced: 0.5})
					}
					must(t, b.load(left))
					if seed%2 == 0 {
						must(t, remove(b.store))
						b.renew()
					}
					must(t, errors.Join(b.segment.Truncate(0), b.segment.Sync()))
					b.wantEntriesAfterPowerLoss()
				}
			}
		})
	}
}

func TestLink_FillsIfTheDiskRefuses(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Link, faultfs.SyncDir} {
		b := newBulkBed(t)
		b.write()
		b.disk.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{kind}, Err: syscall.ENOSPC}}})
		must(t, errors.Join(b.store.Remove(segmentName), b.store.SyncDir(".")))
		b.wantLinks(0)
		b.wantEntriesAfterPowerLoss()
	}
}

func TestFillLinked_FreesTheSegments(t *testing.T) {
	b := newBulkBed(t)
	b.write()
	must(t, errors.Join(b.store.Remove(segmentName), b.store.SyncDir(".")))
	b.wantEntriesAfterPowerLoss()
	b.wantLinks(1)
	b.mem.SetCapacity(b.mem.Used())
	if bytes, err := b.log.FillLinked(); bytes != b.end || err != nil {
		t.Errorf("got %d bytes and %v, want %d", bytes, err, b.end)
	}
	b.wantLinks(0)
	must(t, b.mem.SyncDir(dir))
	b.mem.SetCapacity(1 << 30)
	b.wantEntriesAfterPowerLoss()
}

// The newest entries of a link are lost as a torn tail. The next ones must not be read from that link.
func TestLink_OutlastsATornTail(t *testing.T) {
	b := newBulkBed(t)
	b.write()
	w, plan, p := b.start()
	b.put(p)
	plan.Stored(0)
	w.Flush()
	w.Complete() // Nothing proves this write before Finish.
	must(t, errors.Join(b.store.Remove(segmentName), b.store.SyncDir(".")))
	edit(t, b.mem, b.log.links[0].name, flip(b.end-1))
	b.entries = b.entries[:3]
	must(t, b.load(b.mem.KillClone()))
	b.renew()
	b.write()
	b.wantEntries()
	b.wantEntriesAfterPowerLoss()
}

func TestTrim_EndsThePins(t *testing.T) {
	b := newBulkBed(t)
	b.write()
	b.trimAll(b.log.Tail())
	_, err := b.segment.WriteAt([]byte{1}, b.end-1)
	must(t, errors.Join(err, b.store.Remove(segmentName)))
	b.wantLinks(0)
	if b.hasCopy() {
		t.Error("the log has filled a trimmed entry")
	}
}
