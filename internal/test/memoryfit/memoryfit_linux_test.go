package memoryfit

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"flag"
	"fmt"
	"hash/crc32"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/test/port"
)

var (
	program     = flag.String("memoryfit.oncelog", "", "the command; without it, the tests are skipped")
	parent      = flag.String("memoryfit.dir", "", "the directory for the data, on a disk; empty: a temporary one")
	limitMiB    = flag.Int64("memoryfit.limit", 256, "the memory limit of each broker, in MiB")
	duration    = flag.Duration("memoryfit.duration", 10*time.Second, "how long the producers write")
	recordBytes = flag.Int("memoryfit.record", 1<<10, "the size of a value; each producer buffers 50,000 of them")
	useGroups   = flag.Bool("memoryfit.cgroup", true, "use control groups if possible; false: always use GOMEMLIMIT")
)

func limit() int64 { return *limitMiB << 20 }

// largestMiB returns the size of the largest request that the manual allows under the limit.
func largestMiB() int64 { return min(*limitMiB*2/5, 100) }

const (
	producers = 64 // every eighth writes to a compacted topic
	members   = 48 // consumers that share the partitions
	readers   = 16 // consumers that read all partitions, and so get the largest responses
	patience  = 10 * time.Minute
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestFit(t *testing.T) {
	if *program == "" {
		t.Skip("make memory runs this test")
	}
	for _, c := range []struct {
		name   string
		nodes  int
		flags  []string
		tiered bool // old segments go to a bucket, and all reads copy, as they do with TLS
	}{
		{name: "fsync", nodes: 1},
		{name: "os", nodes: 1, flags: []string{"--durability", "os"}},
		{name: "tiered", nodes: 1, tiered: true},
		{name: "cluster", nodes: 3},
		{name: "tiered cluster", nodes: 3, tiered: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, err := os.MkdirTemp(*parent, "memoryfit.")
			must(t, err)
			t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
			bulk, environment := "bulk:64", []string{"KAFKA_LOG_CLEANER_BACKOFF_MS=1000"}
			if c.tiered {
				bulk += ":remote.storage.enable=true:segment.bytes=4194304:local.retention.bytes=1"
				c.flags = []string{"--tier", "file://" + filepath.Join(dir, "bucket")}
				environment = append(environment, "KAFKA_ONCELOG_PREAD=true", "KAFKA_REMOTE_LOG_MANAGER_TASK_INTERVAL_MS=500",
					"KAFKA_LOG_RETENTION_CHECK_INTERVAL_MS=500", "KAFKA_ONCELOG_TIER_CHECKPOINT_INTERVAL_MS=3000")
			}
			flags := append(c.flags, "--topic", bulk, "--topic", "keyed:2:cleanup.policy=compact:segment.bytes=8388608", "--topic", "large:100")
			addresses, err := port.Reserve(2 * c.nodes)
			must(t, err)
			l := &load{t: t}
			l.with(startAll(t, dir, addresses, environment, flags), l.run, syscall.SIGKILL)
			if !t.Failed() { // recovery has to fit too
				l.with(startAll(t, dir, addresses, environment, flags), l.checkRecovered, syscall.SIGTERM)
			}
		})
	}
}

// startAll starts the brokers. The first half of the addresses is for clients, and the second for other nodes.
func startAll(t *testing.T, dir string, addresses []netip.AddrPort, environment, flags []string) (brokers []*process) {
	nodes := len(addresses) / 2
	var peers []string
	for i := range nodes {
		peers = append(peers, fmt.Sprintf("%d=%v", i, addresses[nodes+i]))
	}
	for i := range nodes {
		own := flags
		if nodes > 1 {
			own = append([]string{"--node", fmt.Sprint(i), "--cluster", strings.Join(peers, ",")}, flags...)
		}
		brokers = append(brokers, start(t, filepath.Join(dir, fmt.Sprint("node", i)), addresses[i], environment, own...))
	}
	return brokers
}

// load is the clients of one run. The producers and consumers have franz-go's defaults.
type load struct {
	t       *testing.T
	brokers []*process
	ctx     context.Context // ends if a broker ends, or after the patience
	cancel  context.CancelFunc

	written            atomic.Bool  // the producers have finished
	acknowledged, read atomic.Int64 // records
	consumed           atomic.Int64 // records that the group has seen, each counted once
	positions          sync.Map     // the next offset of the group, as *atomic.Int64, by partition
}

func (l *load) client(o ...kgo.Opt) *kgo.Client {
	var seeds []string
	for _, b := range l.brokers {
		seeds = append(seeds, b.address.String())
	}
	c, err := kgo.NewClient(append(o, kgo.SeedBrokers(seeds...), kgo.WithContext(l.ctx))...)
	must(l.t, err)
	l.t.Cleanup(c.Close)
	return c
}

// with runs clients against brokers, and then ends the brokers with a signal.
func (l *load) with(brokers []*process, clients func(), signal syscall.Signal) {
	ctx, cancel := context.WithTimeout(l.t.Context(), *duration+patience)
	l.brokers, l.ctx, l.cancel = brokers, ctx, cancel
	for _, b := range brokers {
		go func() { <-b.Ended(); cancel() }()
	}
	clients()
	cancel()
	for _, b := range brokers {
		b.stop(l.t, signal)
	}
}

// checkRecovered waits until the brokers serve as many records as they have acknowledged.
func (l *load) checkRecovered() {
	admin := kadm.NewClient(l.client())
	l.await("the recovered records", func() bool {
		ends, err := admin.ListEndOffsets(l.ctx, "bulk", "keyed")
		var records int64
		ends.Each(func(o kadm.ListedOffset) { records += o.Offset })
		if err = cmp.Or(err, ends.Error()); err == nil && records != l.acknowledged.Load() {
			l.t.Errorf("%d records were acknowledged, and %d are recovered", l.acknowledged.Load(), records)
		}
		return err == nil
	})
}

func (l *load) run() {
	var large kadm.TopicDetail
	admin := l.client(kgo.RequestTimeoutOverhead(patience)) // nothing repeats its large requests, which wait for their turn
	l.await("the topics", func() bool {
		topics, err := kadm.NewClient(admin).ListTopics(l.ctx)
		large = topics["large"]
		return err == nil && len(topics) == 3 && len(large.Partitions) > 0 && large.Partitions[0].Err == nil
	})
	var writing, reading sync.WaitGroup
	defer func() { l.cancel(); reading.Wait() }()
	began := time.Now()
	for i := range members + readers {
		o := []kgo.Opt{kgo.ConsumeTopics("bulk", "keyed")}
		if i < members {
			o = append(o, kgo.ConsumerGroup("all"))
		}
		c := l.client(o...)
		reading.Go(func() { l.consume(c, i < members) })
	}
	for i := range producers {
		c := l.client()
		writing.Go(func() { l.produce(c, i, began) })
	}
	if len(l.brokers) > 1 {
		writing.Go(func() { l.pause(l.brokers[(int(large.Partitions[0].Leader)+1)%len(l.brokers)]) })
	}
	writing.Go(func() { l.sendLargest(admin, large) })
	writing.Wait()
	l.written.Store(true)
	took, size := time.Since(began), int64(*recordBytes)
	l.await("the group to consume all records", func() bool { return l.consumed.Load() >= l.acknowledged.Load() })
	if l.consumed.Load() != l.acknowledged.Load() || l.read.Load() == 0 {
		l.t.Errorf("%d records were acknowledged, the group has consumed %d, and the others %d", l.acknowledged.Load(), l.consumed.Load(), l.read.Load())
	}
	l.t.Logf("produced %d MiB in %v, and consumed %d MiB", l.acknowledged.Load()*size>>20, took.Round(time.Second),
		(l.consumed.Load()+l.read.Load())*size>>20)
}

func (l *load) await(what string, done func() bool) {
	for !done() {
		select {
		case <-l.ctx.Done():
			l.t.Errorf("a broker has ended, or the time is over, during the wait for %s", what)
			return
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// produce writes records that do not compress, as fast as the broker takes them. No key occurs twice.
func (l *load) produce(c *kgo.Client, number int, began time.Time) {
	size := *recordBytes
	values := make([]byte, 256*size)
	rand.Read(values)
	var failed sync.Once
	for i := 0; time.Since(began) < *duration && l.ctx.Err() == nil; i++ {
		r := &kgo.Record{Topic: "bulk", Value: values[i%256*size:][:size]}
		if number%8 == 0 {
			r.Topic, r.Key = "keyed", fmt.Appendf(nil, "%d-%d", number, i)
		}
		c.Produce(l.ctx, r, func(_ *kgo.Record, err error) {
			if err == nil {
				l.acknowledged.Add(1)
			} else if l.ctx.Err() == nil {
				failed.Do(func() { l.t.Errorf("producer %d: %v", number, err) })
			}
		})
	}
	if err := c.Flush(l.ctx); err != nil && number == 0 {
		l.t.Errorf("the producers have not finished: %v", err)
	}
}

// consume polls until the run ends. A consumer outside the group stays behind, and stops with the producers.
func (l *load) consume(c *kgo.Client, inGroup bool) {
	for l.ctx.Err() == nil && (inGroup || !l.written.Load()) {
		if !inGroup {
			time.Sleep(2 * time.Second)
		}
		c.PollFetches(l.ctx).EachPartition(func(p kgo.FetchTopicPartition) {
			if n := len(p.Records); !inGroup {
				l.read.Add(int64(n))
			} else if n > 0 {
				l.advance(fmt.Sprint(p.Topic, p.Partition), p.Records)
			}
		})
	}
}

// advance counts the records that are new to the group. After a rebalance, a member may repeat some.
func (l *load) advance(partition string, records []*kgo.Record) {
	position, _ := l.positions.LoadOrStore(partition, new(atomic.Int64))
	for _, r := range records {
		if position.(*atomic.Int64).CompareAndSwap(r.Offset, r.Offset+1) {
			l.consumed.Add(1)
		}
	}
}

// pause stops a follower for a while, so that the leader has to keep and read entries for it.
func (l *load) pause(follower *process) {
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT} {
		time.Sleep(*duration / 4)
		if err := follower.Cmd.Process.Signal(signal); err != nil {
			l.t.Errorf("pause a follower: %v", err)
		}
	}
}

// sendLargest sends requests of up to the largest size in a row, with a batch of nearly 1 MiB for each partition.
func (l *load) sendLargest(c *kgo.Client, topic kadm.TopicDetail) {
	most, records := largestMiB(), oneBatch(1<<20-1<<10)
	for _, partitions := range []int64{most, most * 2 / 3, most, most} {
		req, t := kmsg.NewPtrProduceRequest(), kmsg.NewProduceRequestTopic()
		t.Topic, t.TopicID = topic.Topic, topic.ID
		for i := range int32(partitions) {
			t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: i, Records: records})
		}
		req.Topics = append(req.Topics, t)
		resp, err := req.RequestWith(l.ctx, c.Broker(int(topic.Partitions[0].Leader)))
		for i := 0; err == nil && i < int(partitions); i++ {
			err = kerr.ErrorForCode(resp.Topics[0].Partitions[i].ErrorCode)
		}
		if err != nil {
			l.t.Errorf("a request of %d MiB: %v", partitions, err)
			return
		}
	}
}

// oneBatch returns a batch with one value of so many bytes.
func oneBatch(bytes int) []byte {
	r := kmsg.Record{Value: make([]byte, bytes)}
	r.Length = int32(len(r.AppendTo(nil)) - 1)
	now := time.Now().UnixMilli()
	b := (&kmsg.RecordBatch{Magic: 2, FirstTimestamp: now, MaxTimestamp: now, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		NumRecords: 1, Records: r.AppendTo(nil)}).AppendTo(nil)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}
