package store

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

const (
	// secret is the value that must leave all files.
	secret = "a-private-value"
	// erasedWithin is the documented time from the removal of a value until no file has it.
	erasedWithin = 15 * time.Second
)

// erasing is a store in memory from which values are removed.
type erasing struct {
	*oncelog.Store
	t   *testing.T
	mem *vfs.Mem
}

func (e *erasing) must(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

// openErasing opens the store in mem. o.FS may wrap it.
func openErasing(t *testing.T, mem *vfs.Mem, o oncelog.Options) *erasing {
	if o.FS == nil {
		o.FS = mem
	}
	o.MemoryBytes, o.JournalBytes, o.TailBytes = 2<<20, 256<<10, 256<<10
	e := &erasing{t: t, mem: mem}
	s, err := oncelog.Open("data", o)
	e.must(err)
	t.Cleanup(func() { e.must(s.Close(context.Background())) })
	e.Store = s
	return e
}

// put appends one batch to partition 0 of t, whose records all have the same key.
func (e *erasing) put(o batch.BuilderOptions, values ...string) oncelog.Appended {
	e.t.Helper()
	var b batch.Builder
	b.Reset(nil, o)
	for i, v := range values {
		b.Add(time.Now().UnixMilli()+int64(i), []byte("key"), []byte(v))
	}
	raw, err := b.Finish()
	e.must(err)
	a, err := e.Append(e.t.Context(), partition(0), raw, oncelog.AppendOptions{})
	e.must(err)
	return a
}

func (e *erasing) deleteBelow(offset int64) {
	e.t.Helper()
	p, err := e.Find(partition(0))
	e.must(err)
	_, err = p.DeleteRecords(e.t.Context(), offset)
	e.must(err)
}

// holding returns the files below a directory that have the secret.
func (e *erasing) holding(dir string) (paths []string) {
	entries, err := e.mem.ReadDir(dir)
	e.must(err)
	for _, entry := range entries {
		path := filepath.Join(dir, entry.Name())
		if entry.IsDir() {
			paths = append(paths, e.holding(path)...)
			continue
		}
		content, err := vfs.ReadFile(e.mem, path, 1<<30)
		if e.must(err); bytes.Contains(content, []byte(secret)) {
			paths = append(paths, path)
		}
	}
	return paths
}

// checkErased checks that no file has the secret, that topic t has these values unless they are nil,
// and that verify finds nothing wrong.
func (e *erasing) checkErased(kept []string) {
	e.t.Helper()
	if paths := e.holding("data"); paths != nil {
		e.t.Fatalf("the removed value is in %v", paths)
	}
	if kept == nil {
		return
	}
	if got := valuesOf(e.t, e.Store, oncelog.ReadCommitted); !slices.Equal(got, kept) {
		e.t.Fatalf("the topic has %q, want %q", got, kept)
	}
	v := fsck.Verifier{FS: e.mem, Dir: "data", Found: func(string, storage.Finding) {}, Unreadable: func(_ string, err error) { e.must(err) }}
	v.ReadRoot()
	r, err := v.Partition(e.t.Context(), "data/t-0", partition(0), nil)
	if e.must(err); r.Damage+r.Warnings > 0 {
		e.t.Fatalf("verify finds %+v", r.Findings)
	}
}

// removals are the ways to remove the secret. Each returns the values that stay.
var removals = map[string]func(e *erasing, config oncelog.TopicConfig) []string{
	"compaction": func(e *erasing, config oncelog.TopicConfig) []string {
		config.Cleanup = oncelog.CleanupCompact
		e.must(e.ChangeTopic(e.t.Context(), "t", replace.With(config)))
		e.put(batch.Plain, secret)
		e.put(batch.Plain, "newer")
		_, err := e.Compact(e.t.Context(), partition(0), oncelog.CompactOptions{Active: true})
		e.must(err)
		return []string{"newer"}
	},
	"retention": func(e *erasing, config oncelog.TopicConfig) []string {
		config.RetentionAge = time.Minute
		e.must(e.ChangeTopic(e.t.Context(), "t", replace.With(config)))
		e.put(batch.Plain, secret)
		p, err := e.Find(partition(0))
		e.must(err)
		for f, _ := p.Offsets(); f.LogStart == 0; f, _ = p.Offsets() {
			time.Sleep(time.Second)
		}
		e.put(batch.Plain, "newer")
		return []string{"newer"}
	},
	"DeleteRecords up to the end": func(e *erasing, _ oncelog.TopicConfig) []string {
		e.put(batch.Plain, secret)
		e.deleteBelow(-1)
		return []string{}
	},
	"DeleteRecords inside a batch": func(e *erasing, _ oncelog.TopicConfig) []string {
		e.put(batch.Plain, secret)
		e.put(batch.Plain, secret, "second")
		e.put(batch.Plain, "third")
		e.deleteBelow(2)
		return []string{"second", "third"}
	},
	"DeleteTopic": func(e *erasing, _ oncelog.TopicConfig) []string {
		e.put(batch.Plain, secret)
		e.must(e.DeleteTopic(e.t.Context(), "t"))
		return nil
	},
}

// afterRemoval has what happens to the store right after the removal. Each returns the store to check.
var afterRemoval = map[string]func(e *erasing) *erasing{
	"idle": func(e *erasing) *erasing { return e },
	"busy": func(e *erasing) *erasing {
		go func() { // ends with the store
			for o := (oncelog.AppendOptions{}); ; time.Sleep(50 * time.Millisecond) {
				if _, err := e.Append(context.Background(), oncelog.TopicPartition{Topic: "other"}, recordsOf(batch.Plain, "v"), o); err != nil {
					return
				}
			}
		}()
		return e
	},
	"killed": func(e *erasing) *erasing { return openErasing(e.t, e.mem.KillClone(), oncelog.Options{}) },
	"restarted": func(e *erasing) *erasing {
		e.must(e.Close(e.t.Context()))
		return openErasing(e.t, e.mem, oncelog.Options{})
	},
}

// TestErase_InTime checks that a removed value leaves all files within the documented time.
func TestErase_InTime(t *testing.T) {
	for _, level := range []oncelog.Durability{oncelog.DurabilityFsync, oncelog.DurabilityOS} {
		for removal, remove := range removals {
			for then, happen := range afterRemoval {
				t.Run(fmt.Sprintf("%v/%s/%s", level, removal, then), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						t.Cleanup(func() { time.Sleep(time.Second) }) // the writer of a busy store ends
						e := openErasing(t, vfs.NewMem(), oncelog.Options{RetentionInterval: 10 * time.Second})
						config := oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, Durability: level, SegmentBytes: 64 << 10}
						e.must(e.CreateTopic(t.Context(), "t", config))
						e.must(e.CreateTopic(t.Context(), "other", config))
						kept := remove(e, config)
						e = happen(e)
						synctest.Sleep(erasedWithin + time.Millisecond)
						e.checkErased(kept)
					})
				})
			}
		}
	}
}

// TestErase_NothingRemoved checks that a store from which nothing is removed erases nothing.
func TestErase_NothingRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := openErasing(t, vfs.NewMem(), oncelog.Options{})
		e.must(e.CreateTopic(t.Context(), "t", oncelog.TopicConfig{SegmentBytes: 64 << 10}))
		e.put(batch.Plain, secret)
		synctest.Sleep(10 * time.Minute)
		if paths := e.holding("data"); !slices.Contains(paths, "data/oncelog.journal") {
			t.Errorf("the journal was erased: the value is only in %v", paths)
		}
	})
}

// firstSegment fills a segment with compressed batches, and with aborted, committed and ongoing
// transactions. It returns the offset of the first record that is no secret, which is inside a batch.
func (e *erasing) firstSegment(idempotent batch.BuilderOptions) (start int64) {
	ctx := e.t.Context()
	send := func(tx *oncelog.Txn, value string) {
		ack, err := tx.SendTo(ctx, partition(0), message("key", value))
		e.must(err)
		_, err = ack.Wait(ctx)
		e.must(err)
	}
	var txns []*oncelog.Txn
	for _, id := range []string{"aborted early", "aborted", "committed", "ongoing"} {
		tx, err := newProducer(e.t, e.Store, oncelog.ProducerOptions{TransactionalID: id}).Begin(ctx)
		e.must(err)
		txns = append(txns, tx)
	}
	e.put(idempotent, secret)
	for _, tx := range txns[:3] {
		send(tx, secret)
	}
	e.must(txns[0].Abort(ctx))
	compressed := batch.Plain
	compressed.Codec = batch.CodecLZ4
	start = e.put(compressed, secret, "first", strings.Repeat("long", 100)).BaseOffset + 1
	send(txns[1], "aborted")
	send(txns[2], "committed")
	e.must(txns[1].Abort(ctx))
	e.must(txns[2].Commit(ctx))
	send(txns[3], "ongoing")
	return start
}

// TestErase_FirstSegmentCrash crashes the store at every step of the erasure of records from a segment
// that also has others. Consumers and producers must notice nothing, and the next store must finish it.
func TestErase_FirstSegmentCrash(t *testing.T) {
	mem, random := vfs.NewMem(), rand.New(rand.NewPCG(1, 2))
	faults := faultfs.New(mem, faultfs.Plan{})
	e := openErasing(t, mem, oncelog.Options{FS: faults, Manual: true})
	e.must(e.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, SegmentBytes: 64 << 10}))
	idempotent := batch.BuilderOptions{Producer: batch.Producer{ID: 1 << 40}, LeaderEpoch: batch.None}
	start := e.firstSegment(idempotent)
	e.deleteBelow(start)
	var crashes []*vfs.Mem
	faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir || op.Kind == faultfs.Remove {
			crashes = append(crashes, mem.KillClone(), mem.CrashClone(vfs.CrashOptions{Rand: random, KeepUnsynced: 0.5, Tear: true, Dirs: vfs.DirOrderSubset}))
		}
		return nil
	}})
	e.Work(t.Context())
	faults.SetPlan(faultfs.Plan{})
	check := func(e *erasing) {
		e.checkErased([]string{"first", strings.Repeat("long", 100), "committed"})
		if a := e.put(idempotent, secret); !a.Duplicate || a.BaseOffset != 0 {
			e.t.Errorf("an erased batch that is sent again is not a duplicate: %+v", a)
		}
		p, err := e.Find(partition(0))
		e.must(err)
		if found, err := p.OffsetForTime(0, oncelog.ReadUncommitted); err != nil || found.Offset != start {
			e.t.Errorf("the oldest record is %+v, want offset %d: %v", found, start, err)
		}
	}
	check(e)
	for i, crashed := range crashes {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			e := openErasing(t, crashed, oncelog.Options{Manual: true})
			e.Work(t.Context())
			check(e)
		})
	}
}
