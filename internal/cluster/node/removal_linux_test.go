package node

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

var removalOnDisk = flag.Bool("removal.disk", false, "run BenchmarkRemoval in the temporary directory instead of in memory")

// BenchmarkRemoval removes records from all partitions of a topic, in a plain store and in a cluster, until
// no node has them in a segment any more. The costs are those of one partition on one node, so they should not
// grow with the number of partitions. Meanwhile a writer appends to another topic.
func BenchmarkRemoval(b *testing.B) {
	for _, nodes := range []int{1, 3} {
		for _, c := range []struct {
			name   string
			remove func(*wideTopic)
		}{
			{"retention", (*wideTopic).expire},
			{"delete-all", func(w *wideTopic) { w.deleteBelow(-1) }},
			{"delete-half", func(w *wideTopic) { w.deleteBelow(1) }}, // erasure rewrites the segments
		} {
			for _, partitions := range []int{1000, 10_000} {
				b.Run(fmt.Sprintf("nodes=%d/%s/partitions=%d", nodes, c.name, partitions), func(b *testing.B) {
					b.StopTimer()
					for range b.N {
						newWideTopic(b, nodes, partitions).measure(c.remove)
					}
				})
			}
		}
	}
}

// wideTopic is a topic with two records in each of many partitions.
type wideTopic struct {
	b          *testing.B
	partitions int
	store      *oncelog.Store         // the leader's
	disks      map[string]*faultfs.FS // by the directory of their store
}

func newWideTopic(b *testing.B, nodeCount, partitions int) *wideTopic {
	w := &wideTopic{b: b, partitions: partitions, disks: map[string]*faultfs.FS{}}
	var nodes []*Node
	if nodeCount > 1 {
		nodes = startWith(b, int32(nodeCount), func(o *Options) string { return w.place(&o.Store) })
		atLeader(b, nodes, func(s *oncelog.Store) error { w.store = s; return nil })
	} else {
		var o oncelog.Options
		dir := w.place(&o)
		store, err := oncelog.Open(dir, o)
		must(b, err)
		b.Cleanup(func() { must(b, store.Close(context.Background())) })
		w.store = store
	}
	must(b, w.store.CreateTopic(b.Context(), "other", oncelog.TopicConfig{}))
	must(b, w.store.CreateTopic(b.Context(), "wide", oncelog.TopicConfig{Partitions: partitions, Cleanup: oncelog.CleanupDelete}))
	const writers = 100
	var work sync.WaitGroup
	for first := range writers {
		work.Go(func() {
			for i := first; i < 2*partitions && !b.Failed(); i += writers {
				w.append("wide", i%partitions)
			}
		})
	}
	work.Wait()
	for _, n := range nodes { // so that no follower is still applying the appends
		retry(b, func() error { return n.Confirm(b.Context()) })
	}
	return w
}

// place gives a store its disk, and returns its directory.
func (w *wideTopic) place(o *oncelog.Options) string {
	fsys, dir := vfs.FS(vfs.NewMem()), fmt.Sprint("data", len(w.disks))
	if *removalOnDisk {
		fsys, dir = vfs.Machine(), w.b.TempDir()
	}
	w.disks[dir] = faultfs.New(fsys, faultfs.Plan{})
	o.FS, o.RetentionInterval = w.disks[dir], 2*time.Second
	return dir
}

func (w *wideTopic) append(topic string, partition int) {
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(time.Now().UnixMilli(), nil, make([]byte, 100))
	raw, err := builder.Finish()
	if err == nil {
		_, err = w.store.Append(w.b.Context(), oncelog.TopicPartition{Topic: topic, Index: int32(partition)}, raw, oncelog.AppendOptions{})
	}
	if err != nil {
		w.b.Error(err)
	}
}

func (w *wideTopic) expire() {
	must(w.b, w.store.ChangeTopic(w.b.Context(), "wide", replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: time.Millisecond})))
}

func (w *wideTopic) deleteBelow(offset int64) {
	deletions := make([]oncelog.Deletion, w.partitions)
	for i := range deletions {
		deletions[i] = oncelog.Deletion{Partition: oncelog.TopicPartition{Topic: "wide", Index: int32(i)}, Below: offset}
	}
	for _, d := range w.store.DeleteRecords(w.b.Context(), deletions) {
		must(w.b, d.Err)
	}
}

// measure reports the costs of a removal.
func (w *wideTopic) measure(remove func(*wideTopic)) {
	b, total := w.b, int64(w.partitions*len(w.disks))
	var operations, rewrites, gone atomic.Int64
	var firstSegments sync.Map
	for dir, disk := range w.disks {
		disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Rename && filepath.Dir(op.To) == dir { // such a file lists all partitions
				rewrites.Add(1)
			} else if strings.Contains(op.Name, "/wide-") {
				operations.Add(1)
			}
			if (op.Kind == faultfs.Rename || op.Kind == faultfs.Remove) && filepath.Base(op.Name) == "00000000000000000000.log" {
				if _, seen := firstSegments.LoadOrStore(op.Name, true); !seen {
					gone.Add(1)
				}
			}
			return nil
		}})
	}
	ctx, stop := context.WithTimeout(b.Context(), 3*time.Minute)
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	var longest time.Duration
	writer.Go(func() {
		for ; gone.Load() < total && ctx.Err() == nil && !b.Failed(); time.Sleep(20 * time.Millisecond) {
			began := time.Now()
			w.append("other", 0)
			longest = max(longest, time.Since(began))
		}
	})
	b.StartTimer()
	before := processorTime(b)
	remove(w)
	writer.Wait()
	used := processorTime(b) - before
	if b.StopTimer(); gone.Load() < total {
		b.Fatalf("%d of %d segments are gone, after %d rewrites", gone.Load(), total, rewrites.Load())
	}
	b.ReportMetric(float64(used.Microseconds())/float64(total), "cpu-µs/partition")
	b.ReportMetric(float64(operations.Load())/float64(total), "file-ops/partition")
	b.ReportMetric(float64(rewrites.Load())/float64(len(w.disks)), "rewrites/node")
	b.ReportMetric(longest.Seconds()*1000, "longest-append-ms")
}

func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
