package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// The scenarios cover the situations of raft-wal's own tests, which cannot run on another store because they use
// its internals. The expected results come from a list of entries.

// smallSegments take some dozen entries each.
const smallSegments = 8 << 10

func succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bed is an open store, and a model of its entries.
type bed struct {
	*testing.T
	dir   string
	store *Store
	model []*raft.Log
	term  uint64 // of the next entries
}

func newBed(t *testing.T) *bed {
	b := &bed{T: t, dir: t.TempDir(), term: 1}
	b.open()
	t.Cleanup(func() { succeed(t, b.store.Close()) })
	return b
}

func (b *bed) open() {
	var err error
	b.store, err = Open(b.dir, log.Options{Config: log.Config{SegmentBytes: smallSegments}})
	succeed(b, err)
}

func (b *bed) reopen() {
	succeed(b, b.store.Close())
	b.open()
}

func entryAt(index, term uint64) *raft.Log {
	e := &raft.Log{Index: index, Term: term, Type: raft.LogType(index % 3), Data: fmt.Appendf(nil, "%d in term %-100d", index, term)}
	if index%2 == 0 {
		e.Extensions = []byte("extension")
		e.AppendedAt = time.Unix(1_700_000_000, int64(index)).UTC()
	}
	return e
}

// append stores n entries from an index on, ten at a time.
func (b *bed) append(index uint64, n int) {
	b.Helper()
	var entries []*raft.Log
	for i := range uint64(n) {
		entries = append(entries, entryAt(index+i, b.term))
	}
	for part := range slices.Chunk(entries, 10) {
		succeed(b, b.store.StoreLogs(part))
	}
	b.model = append(b.model, entries...)
}

func (b *bed) delete(from, to uint64) {
	b.Helper()
	succeed(b, b.store.DeleteRange(from, to))
	b.model = slices.DeleteFunc(b.model, func(e *raft.Log) bool { return from <= e.Index && e.Index <= to })
	b.term++
}

// bounds returns the first and the last index of the model.
func (b *bed) bounds() (first, last uint64) {
	if len(b.model) == 0 {
		return 0, 0
	}
	return b.model[0].Index, b.model[len(b.model)-1].Index
}

// check compares the store with the model.
func (b *bed) check() {
	b.Helper()
	first, firstErr := b.store.FirstIndex()
	last, lastErr := b.store.LastIndex()
	succeed(b, errors.Join(firstErr, lastErr))
	if wantFirst, wantLast := b.bounds(); first != wantFirst || last != wantLast {
		b.Fatalf("the store has %d to %d, want %d to %d", first, last, wantFirst, wantLast)
	}
	for _, want := range b.model {
		var got raft.Log
		succeed(b, b.store.GetLog(want.Index, &got))
		if !reflect.DeepEqual(&got, want) {
			b.Fatalf("the store has %+v, want %+v", got, want)
		}
	}
	for _, index := range []uint64{first - 1, last + 1} {
		if err := b.store.GetLog(index, new(raft.Log)); err != raft.ErrLogNotFound {
			b.Fatalf("reading index %d returns %v", index, err)
		}
	}
}

// checkAndContinue checks the store now, after further appends, and after a restart.
func (b *bed) checkAndContinue() {
	b.Helper()
	b.check()
	_, last := b.bounds()
	b.append(last+1, 3)
	b.check()
	b.reopen()
	b.check()
}

func TestStoreLogs_Accepted(t *testing.T) {
	for name, c := range map[string]struct {
		first uint64
		n     int
	}{
		"nothing":            {},
		"from the beginning": {1, 5},
		"from a later index": {70_000, 5},
		"several segments":   {300, 250},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			b.append(c.first, c.n)
			b.checkAndContinue()
		})
	}
}

// entriesOfSizes returns entries from an index on, with so many bytes of data.
func entriesOfSizes(index uint64, sizes ...int) (entries []*raft.Log) {
	for i, size := range sizes {
		e := entryAt(index+uint64(i), 1)
		e.Data = bytes.Repeat([]byte{byte(i)}, size)
		entries = append(entries, e)
	}
	return entries
}

func TestStoreLogs_LargerThanASegment(t *testing.T) {
	for name, sizes := range map[string][]int{
		"call":                slices.Repeat([]int{smallSegments / 10}, 64),
		"entry":               {2 << 20},
		"entry with its key":  {smallSegments - 1},
		"entries among small": {1, 3 * smallSegments, 2 * smallSegments, 1, 1, smallSegments},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			b.model = entriesOfSizes(7, sizes...)
			succeed(b, b.store.StoreLogs(b.model))
			if got := b.store.log.Config().SegmentBytes; got != smallSegments {
				b.Errorf("later segments have %d bytes, want %d", got, smallSegments)
			}
			b.reopen()
			b.checkAndContinue()
			b.delete(8, 1000)
			b.checkAndContinue()
		})
	}
}

func TestStoreLogs_FullDiskLeavesNoPart(t *testing.T) {
	disk := vfs.NewMem()
	store, err := Open("raft", log.Options{FS: disk, Config: log.Config{SegmentBytes: smallSegments}})
	succeed(t, err)
	defer func() { succeed(t, store.Close()) }()
	b := &bed{T: t, store: store}
	b.append(1, 3)
	entries := entriesOfSizes(4, slices.Repeat([]int{smallSegments / 2}, 64)...)
	for free := int64(0); free < 24*smallSegments; free += smallSegments / 2 {
		disk.SetCapacity(disk.Used() + free)
		if err := store.StoreLogs(entries); !errors.Is(err, log.ErrNoSpace) {
			t.Fatalf("with %d free bytes the call returns %v", free, err)
		}
		b.check()
	}
	disk.SetCapacity(1 << 30)
	succeed(t, store.log.Sync(t.Context()))
	succeed(t, store.StoreLogs(entries))
	b.model = append(b.model, entries...)
	b.check()
}

func TestStoreLogs_Refused(t *testing.T) {
	for name, indexes := range map[string][]uint64{
		"gap before": {22, 23},
		"gap inside": {21, 22, 24},
		"overlap":    {20, 21},
		"descending": {22, 21},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			b.append(1, 20)
			var entries []*raft.Log
			for _, index := range indexes {
				entries = append(entries, entryAt(index, 1))
			}
			if b.store.StoreLogs(entries) == nil {
				b.Error("the entries were stored")
			}
			b.checkAndContinue()
		})
	}
}

// Each case begins with the entries 500 to 749, which take several segments.
func TestDeleteRange(t *testing.T) {
	for name, c := range map[string]struct{ from, to uint64 }{
		"empty range":           {600, 599},
		"before the log":        {0, 499},
		"after the log":         {750, 900},
		"first entry":           {500, 500},
		"part of first segment": {0, 510},
		"first segments":        {500, 700},
		"all but the last":      {500, 748},
		"last entry":            {749, 749},
		"part of last segment":  {745, 2000},
		"last segments":         {530, 749},
		"all but the first":     {501, 749},
		"exactly all":           {500, 749},
		"more than all":         {1, 2000},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			b.append(500, 250)
			b.delete(c.from, c.to)
			b.checkAndContinue()
		})
	}
}

func TestDeleteRange_MiddleIsRefused(t *testing.T) {
	b := newBed(t)
	b.append(1, 30)
	if b.store.DeleteRange(10, 20) == nil {
		b.Error("the range was deleted")
	}
	b.checkAndContinue()
}

func TestStore_RandomCalls(t *testing.T) {
	b := newBed(t)
	random := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		first, last := b.bounds()
		switch step := random.IntN(8); {
		case last == 0:
			b.append(1+random.Uint64N(1000), 1+random.IntN(40))
		case step == 0:
			b.delete(first, first+random.Uint64N(80))
		case step == 1:
			b.delete(last-min(last, random.Uint64N(80)), last)
		case step == 2:
			b.reopen()
		default:
			b.append(last+1, 1+random.IntN(40))
		}
		b.check()
	}
}

func TestStore_ReadersBesideWriter(t *testing.T) {
	b := newBed(t)
	b.append(1, 10)
	ctx, stop := context.WithCancel(b.Context())
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop()
	for range 2 {
		readers.Go(func() {
			for ctx.Err() == nil {
				var e raft.Log
				last, err := b.store.LastIndex()
				if err == nil {
					err = b.store.GetLog(last, &e)
				}
				isRight := err == nil && bytes.Equal(e.Data, entryAt(last, e.Term).Data)
				if !isRight && err != raft.ErrLogNotFound {
					b.Errorf("index %d has %+v, %v", last, e, err)
					return
				}
			}
		})
	}
	for range 50 {
		first, last := b.bounds()
		b.append(last+1, 20)
		b.delete(last+18, last+20)
		b.delete(first, first+10)
	}
	b.check()
}

func TestStore_Closed(t *testing.T) {
	b := newBed(t)
	b.append(1, 5)
	succeed(b, b.store.Close())
	if b.store.StoreLog(entryAt(6, 1)) == nil || b.store.GetLog(1, new(raft.Log)) == nil || b.store.DeleteRange(1, 2) == nil {
		b.Error("a call of the closed store has succeeded")
	}
	b.open()
	b.checkAndContinue()
}
