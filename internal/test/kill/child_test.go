package kill

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// childEnv is the environment variable that selects the work of a child.
const childEnv = "ONCELOG_KILL_CHILD"

// The kinds of work of a child.
const (
	appends   = "appends"
	pipelines = "pipelines"
)

// orders has the instructions for a child. It reads them from its standard input, and
// exits when that is closed because the parent has ended.
type orders struct {
	Seed       uint64 // of the workload
	Round      int
	Dir        string
	Records    string // name of the file for records
	Moment     moment
	Options    childOptions
	CloseAfter time.Duration // after the first appends; 0: it never closes
	Streams    []lastStored  // last stored batch of each stream
	Bug        string        // seeded bug of the child
}

// childOptions are the options of the store that differ from round to round.
type childOptions struct {
	Direct                               bool
	MemoryBytes, JournalBytes, TailBytes int64
	CheckpointBytes, BacklogBytesMax     int64
	OpenSegmentsMax                      int
	Tuning                               vfs.Tuning   // applies in a child only
	Wrapping                             rig.Wrapping // of the file system
	Bulk                                 bool         // the child also appends bulk data, and all its topics have fsync durability
}

// drawOptions returns random options for the next store.
func drawOptions(random *rand.Rand) childOptions {
	pick := func(sizes ...int64) int64 { return sizes[random.IntN(len(sizes))] }
	o := childOptions{CheckpointBytes: pick(64<<10, 1<<20), BacklogBytesMax: pick(0, 0, 128<<10), OpenSegmentsMax: int(pick(4, 0))}
	o.Wrapping = rig.WrappingOf(random.Uint64())
	if random.IntN(4) == 0 {
		o.Direct = true
		return o
	}
	o.MemoryBytes, o.JournalBytes, o.TailBytes = pick(littleMemory, 0), pick(64<<10, 256<<10, 1<<20, 0), pick(256<<10, 1<<20, 0)
	o.Tuning = rig.Tuning(random.Uint64())
	return o
}

func (o childOptions) store() oncelog.Options {
	return oncelog.Options{
		Direct: o.Direct, MemoryBytes: o.MemoryBytes, JournalBytes: o.JournalBytes, TailBytes: o.TailBytes,
		CheckpointBytes: o.CheckpointBytes, CheckpointInterval: 50 * time.Millisecond, OpenSegmentsMax: o.OpenSegmentsMax,
		RetentionInterval: 100 * time.Millisecond, BacklogBytesMax: o.BacklogBytesMax, FS: o.Wrapping.Wrap(vfs.Machine()),
	}
}

// lastStored is the last stored batch of a stream, in the form for orders.
type lastStored struct {
	Writer, At, N int
	Base          int64
}

// Lines that a child writes to its standard output. "holds" is followed by a place, and
// by the log start, log end and digest that the store has there after opening. "counts"
// is written repeatedly, followed by the numbers of rolled segments, checkpoints, appends
// that waited for memory, and turns of the journal. "behind" says that the opening has left syncs for later,
// and "reached" that the child has reached the goal of its moment. "once" is followed by the number of
// bytes that were written once.
const (
	saysOpening   = "opening"
	saysHolds     = "holds"
	saysBehind    = "behind"
	saysCounts    = "counts"
	saysOnce      = "once"
	saysAppending = "appending"
	saysReached   = "reached"
	saysClosing   = "closing"
	saysClosed    = "closed"
)

// childLimit is the time after which a child exits if it was not killed.
const childLimit = sayLimit

// child is the process that is killed.
type child struct {
	orders
	workload *workload
	store    *oncelog.Store
	records  recorder
	closing  atomic.Bool
	progress progress
	last     map[stream]stored
}

// runChild is the main function of a child. It returns the exit status.
func runChild(what string) int {
	in := bufio.NewReader(os.Stdin)
	line, err := in.ReadBytes('\n')
	if err == nil {
		go func() { // ends with the process
			_, _ = io.Copy(io.Discard, in)
			os.Exit(1)
		}()
		limit := time.AfterFunc(childLimit, func() {
			fmt.Fprintln(os.Stderr, "the child was not killed in time")
			os.Exit(1)
		})
		switch what {
		case pipelines:
			err = runPipeline(context.Background(), line)
		case runningTotals:
			err = runTotals(context.Background(), line)
		case ledgers:
			err = runLedger(context.Background(), line)
		case ownLogs:
			err = runOwnLog(context.Background(), line)
		case failingJournals:
			err = runFailingJournal(context.Background(), line)
		case pools:
			limit.Stop() // a follower lives until it becomes the leader
			err = runPool(context.Background(), line)
		default:
			err = runAppends(context.Background(), line)
		}
	}
	fmt.Fprintln(os.Stderr, "child:", err)
	return 1
}

// runAppends runs a child that appends, with encoded orders.
func runAppends(ctx context.Context, encoded []byte) error {
	var o orders
	if err := json.Unmarshal(encoded, &o); err != nil {
		return err
	}
	plant.Set(plant.Bug(o.Bug))
	s := newWorkload(o.Seed)
	if o.Options.Bulk {
		useFsyncOnly()
		s.addBulk()
	}
	return (&child{orders: o, workload: s, last: map[stream]stored{}}).run(ctx)
}

// run opens the directory, prints its content, sends the last stored batches again, and
// appends until the process is killed. It returns only on error.
func (c *child) run(ctx context.Context) error {
	f, err := os.OpenFile(c.Records, os.O_CREATE|os.O_EXCL|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	c.records.f = f
	for _, s := range c.Streams {
		c.last[stream{s.Writer, s.At}] = stored{s.N, s.Base}
	}
	fmt.Println(saysOpening)
	o := c.Options.tune(c.Options.store())
	if c.Moment == afterHang {
		o.FS = faultfs.New(o.FS, faultfs.Plan{Hook: c.progress.hook})
	}
	if c.store, err = oncelog.Open(c.Dir, o); err != nil {
		return err
	}
	for _, at := range places {
		if l, err := owner.Inside(c.store).Log(at.TopicPartition); err == nil && owner.Inside(l).Behind() {
			fmt.Println(saysBehind)
			break
		}
	}
	holds, err := readAll(c.workload, c.store)
	if err != nil {
		return err
	}
	for i := range holds {
		if h := &holds[i]; !h.missing {
			fmt.Println(saysHolds, i, h.start, h.end, h.digest())
		}
	}
	if err := makeTopics(ctx, c.workload, c.store); err != nil {
		return err
	}
	if err := sendAgain(ctx, c.workload, c.store, c.last); err != nil {
		return err
	}
	fmt.Println(saysAppending)
	go c.count() // ends with the process
	if c.Options.Bulk {
		go reportPortions(c.store, c.Moment == afterPortions)
	}
	return c.work(ctx)
}

// makeTopics creates the topics that do not exist.
func makeTopics(ctx context.Context, s *workload, store *oncelog.Store) error {
	for i := range topicPlans {
		err := store.CreateTopic(ctx, topicPlans[i].name, s.config(&topicPlans[i]))
		if err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
			return err
		}
	}
	return nil
}

// work runs all goroutines until one fails or the store closes.
func (c *child) work(ctx context.Context) error {
	var group sync.WaitGroup
	failed := make(chan error, 1)
	do := func(what string, f func() error) {
		group.Go(func() { // ends with the store
			err := f()
			if c.closing.Load() && (errors.Is(err, oncelog.ErrClosed) || errors.Is(err, oncelog.ErrOutcomeUnknown)) {
				return
			}
			select {
			case failed <- fmt.Errorf("%s: %w", what, err):
			default: // the first error is enough
			}
		})
	}
	for i := range c.workload.writers {
		w := &writing{child: c, w: &c.workload.writers[i], pause: rand.New(rand.NewPCG(c.Seed+uint64(c.Round), uint64(i)))}
		do(fmt.Sprintf("writer %d", i), func() error { return w.appendAll(ctx) })
	}
	for i, p := range places {
		if p.topic.kept {
			do(fmt.Sprintf("deleting in %v", p.TopicPartition), func() error { return c.deleteAll(ctx, i) })
		}
	}
	if o := &c.Options; o.MemoryBytes == littleMemory && (o.JournalBytes == 0 || o.JournalBytes >= 1<<20) {
		do("ballast", func() error { return c.useUpMemory(ctx) })
	}
	if c.CloseAfter == 0 {
		return <-failed
	}
	select {
	case err := <-failed:
		return err
	case <-time.After(c.CloseAfter):
	}
	c.closing.Store(true)
	fmt.Println(saysClosing)
	if err := c.store.Close(ctx); err != nil {
		return err
	}
	group.Wait()
	select {
	case err := <-failed:
		return err
	default:
	}
	fmt.Println(saysClosed)
	select {} // until it is killed
}

// littleMemory is the smallest write buffer that a store accepts.
const littleMemory = 2 << 20

// useUpMemory repeatedly appends to a topic of its own, whose partitions together need more than
// littleMemory: each takes a chunk of 256 KiB, and keeps it until an append waits. So appends wait
// for memory however slow the device is. It returns only on error.
func (c *child) useUpMemory(ctx context.Context) error {
	const topic, partitions = "ballast", littleMemory / (256 << 10)
	err := c.store.CreateTopic(ctx, topic, oncelog.TopicConfig{Partitions: partitions})
	if err != nil && !errors.Is(err, oncelog.ErrTopicExists) {
		return err
	}
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(firstTimestamp, nil, make([]byte, 64<<10))
	b, err := builder.Finish()
	for n := int32(0); err == nil; n++ {
		_, err = c.store.Append(ctx, oncelog.TopicPartition{Topic: topic, Index: n % partitions}, b, oncelog.AppendOptions{NoWait: true})
		if n%partitions == partitions-1 {
			time.Sleep(10 * time.Millisecond)
		}
	}
	return err
}

// deleteAll repeatedly deletes records of one partition, by offset and by size.
func (c *child) deleteAll(ctx context.Context, at int) error {
	random := rand.New(rand.NewPCG(c.Seed+uint64(c.Round), uint64(1000+at)))
	l, err := owner.Inside(c.store).Log(places[at].TopicPartition)
	if err != nil {
		return err
	}
	for {
		time.Sleep(time.Duration(1+random.IntN(20)) * time.Millisecond)
		if random.IntN(2) == 0 {
			if _, err := l.Retain(ctx); err != nil {
				return err
			}
			continue
		}
		f := l.Frontiers()
		offset := f.LogStart + random.Int64N(1+(f.HighWatermark-f.LogStart)/2)
		if err := c.records.write(deletes, at, int(offset), 0); err != nil {
			return err
		}
		start, err := l.DeleteRecords(ctx, offset)
		if err != nil {
			return err
		}
		if err := c.records.write(deleted, at, int(start), 0); err != nil {
			return err
		}
		if start > f.LogStart {
			c.progress.deleted.Store(true)
		}
	}
}

// tune adds the tuning to the options of a child's store, and gives the process the cores that it needs.
func (o childOptions) tune(store oncelog.Options) oncelog.Options {
	if o.Tuning.CutBytes > 0 {
		runtime.GOMAXPROCS(rig.ManyCores)
	}
	store.FS = vfs.Tuned(store.FS, o.Tuning)
	return store
}
