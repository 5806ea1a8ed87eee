package memoryfit

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/port"
)

// TestFloods runs clients that misbehave against one store, which so gets to all its limits.
func TestFloods(t *testing.T) {
	f := newFlood(t)
	secure, secureClient := encryption(t)
	for _, c := range []floodCase{
		{name: "compressed batches", run: (*flood).compressed},
		{name: "batch from before the limit", run: (*flood).oldBatch,
			first: []string{"KAFKA_ONCELOG_DECOMPRESSED_MAX_BYTES=134217728", "KAFKA_LOG_CLEANER_ENABLE=false"}},
		{name: "offsets", run: (*flood).offsets},
		{name: "transactional ids", run: (*flood).transactionalIDs},
		{name: "producers", run: (*flood).producers},
		{name: "partitions", run: (*flood).partitions},
		{name: "compressed batches at the limits", run: (*flood).compressed},
		{name: "connections", run: (*flood).connections},
		{name: "connections with TLS", run: (*flood).connections, environment: secure, tls: secureClient},
		{name: "slow producers", run: (*flood).slowProducers},
	} {
		t.Run(c.name, func(t *testing.T) { f.twice(t, c) })
	}
}

// TestFloodsAlone gives each kind of state the whole budget of a new store. New clients of the other kinds must then
// be served.
func TestFloodsAlone(t *testing.T) {
	secure, secureClient := encryption(t)
	for _, c := range []floodCase{
		{name: "groups", run: (*flood).groups},
		{name: "transactional ids", run: (*flood).transactionalIDs},
		{name: "producers", run: (*flood).producers},
		{name: "producers of one batch", run: func(f *flood) {
			f.untilRefused(100, kerr.PolicyViolation, func() []int16 { return f.addProducers(100, "orders", floodPartitions, 1) })
		}},
		{name: "producers of one partition", run: func(f *flood) { f.producersOf("orders") }},
		{name: "producers of a compacted topic", run: func(f *flood) { f.producersOf("state") }},
		{name: "partitions", run: (*flood).partitions},
		{name: "connections", run: (*flood).connections},
		{name: "connections with TLS", run: (*flood).connections, environment: secure, tls: secureClient},
	} {
		t.Run(c.name, func(t *testing.T) {
			run := c.run
			c.run = func(f *flood) {
				run(f)
				f.checkNewcomers(c.name)
			}
			c.environment = append(c.environment, quickly)
			newFlood(t).twice(t, c)
		})
	}
}

// quickly spares the flushes of tests that fill a store with small requests.
const quickly = "KAFKA_ONCELOG_DURABILITY=os"

type floodCase struct {
	name        string
	run         func(*flood)
	environment []string
	first       []string // more environment before the restart
	tls         *tls.Config
}

func newFlood(t *testing.T) *flood {
	if *program == "" {
		t.Skip("make memory runs this test")
	}
	dir, err := os.MkdirTemp(*parent, "memoryfit.")
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	addresses, err := port.Reserve(1)
	must(t, err)
	return &flood{dir: filepath.Join(dir, "node"), address: addresses[0]}
}

// twice runs a case, kills the broker, and runs the case again. The clients that were there first must go on all the
// time.
func (f *flood) twice(t *testing.T, c floodCase) {
	for round, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		f.t, f.tls, f.restarted = t, c.tls, round > 0
		environment := append([]string{"KAFKA_LOG_CLEANER_BACKOFF_MS=200"}, c.environment...)
		if !f.restarted {
			environment = append(environment, c.first...)
		}
		f.broker = start(t, f.dir, f.address, environment, "--topic", fmt.Sprint("orders:", floodPartitions),
			"--topic", "state:1:cleanup.policy=compact:segment.ms=500:min.cleanable.dirty.ratio=0.01:max.compaction.lag.ms=1000")
		_, err := f.broker.Ready()
		must(t, err)
		f.conn, err = f.dial()
		must(t, err)
		f.checkRegular()
		c.run(f)
		f.checkRegular()
		f.conn.Close()
		f.broker.stop(t, signal)
	}
}

const floodPartitions = 20

// flood is the clients of TestFloods.
type flood struct {
	dir       string
	address   netip.AddrPort
	t         *testing.T
	broker    *process
	restarted bool // the broker has had this flood before
	tls       *tls.Config
	conn      conn
	serial    int // makes names unique
	taken     int // by the last flood before its restart

	regular  batch.Producer // the client that was there first
	sequence int32          // of its next batch
	last     batch.Batch    // its last batch
	lastAt   int64          // the offset of that batch

	oldAt, oldSince int64 // the offset and the time of the batch of oldBatch
}

func (f *flood) dial() (conn, error) {
	c, err := net.Dial("tcp", f.broker.address.String())
	if err == nil && f.tls != nil {
		c = tls.Client(c, f.tls)
	}
	return conn{c}, err
}

func (f *flood) name() string {
	f.serial++
	return fmt.Sprint("flood-", f.serial)
}

// build returns a batch whose records have their indexes as keys.
func (f *flood) build(o batch.BuilderOptions, values ...[]byte) batch.Batch {
	var w batch.Builder
	w.Reset(nil, o)
	for i, v := range values {
		w.Add(time.Now().UnixMilli(), fmt.Append(nil, i), v)
	}
	b, err := w.Finish()
	must(f.t, err)
	return b
}

func produceRequest(topic string, partitions int32, b batch.Batch) *kmsg.ProduceRequest {
	req := &kmsg.ProduceRequest{Version: 9, Acks: -1, Topics: []kmsg.ProduceRequestTopic{{Topic: topic}}}
	for i := range partitions {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: i, Records: b})
	}
	return req
}

func (f *flood) produce(topic string, b batch.Batch) kmsg.ProduceResponseTopicPartition {
	return ask[*kmsg.ProduceResponse](f.t, f.conn, produceRequest(topic, 1, b)).Topics[0].Partitions[0]
}

func commitRequest(group string) *kmsg.OffsetCommitRequest {
	req := &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders"}}}
	for i := range int32(floodPartitions) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: i, LeaderEpoch: -1})
	}
	return req
}

func initRequest(id *string) *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: id, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
}

func fetchRequest(topic string, offset int64, wait time.Duration) *kmsg.FetchRequest {
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, 1<<20
	req.Version, req.MinBytes, req.MaxWaitMillis = 12, 1, int32(wait.Milliseconds())
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return req
}

// checkRegular checks that the first producer, group and transactional id work, and that a retry is recognized.
func (f *flood) checkRegular() {
	t := f.t
	t.Helper()
	if f.last == nil {
		// The first id is 0, whose first batch is recognized as a retry only until it is compacted.
		resp := askAll[*kmsg.InitProducerIDResponse](t, f.conn, 2, func(int) kmsg.Request { return initRequest(nil) })[1]
		must(t, kerr.ErrorForCode(resp.ErrorCode))
		f.regular = batch.Producer{ID: resp.ProducerID, Epoch: resp.ProducerEpoch}
	} else if a := f.produce("state", f.last); a.ErrorCode != 0 || a.BaseOffset != f.lastAt {
		t.Errorf("a retry of the batch at offset %d gets the offset %d and the code %d", f.lastAt, a.BaseOffset, a.ErrorCode)
	}
	f.last = f.build(batch.BuilderOptions{Producer: f.regular, BaseSequence: f.sequence}, []byte("regular"))
	f.sequence++
	a := f.produce("state", f.last)
	f.lastAt = a.BaseOffset
	must(t, kerr.ErrorForCode(a.ErrorCode))
	must(t, kerr.ErrorForCode(ask[*kmsg.OffsetCommitResponse](t, f.conn, commitRequest("regular")).Topics[0].Partitions[0].ErrorCode))
	must(t, kerr.ErrorForCode(ask[*kmsg.InitProducerIDResponse](t, f.conn, initRequest(new("regular"))).ErrorCode))
}

// untilRefused calls add, which tries to add n things and returns their error codes, until all are refused with the
// code want. After the restart, the store must take less, although a restart halves the memory of a producer.
func (f *flood) untilRefused(n int, want *kerr.Error, add func() []int16) {
	t, added := f.t, 0
	for refusals := 0; refusals < 2; {
		before := added
		for _, code := range add() {
			if code == 0 {
				added++
			} else if code != want.Code && code != kerr.CoordinatorNotAvailable.Code && code != kerr.NotEnoughReplicas.Code {
				t.Fatalf("after %d, the error is %v, want %v", added, kerr.ErrorForCode(code), want)
			}
		}
		if added > before {
			refusals = 0
			continue
		}
		refusals++
		time.Sleep(time.Second) // The broker also refuses for a moment, until it has measured its state.
	}
	t.Logf("the broker has taken %d", added)
	if !f.logs("a limit is nearly reached") {
		t.Error("the broker has not warned")
	}
	if !f.restarted {
		f.taken = added
	}
	if (f.restarted && added > f.taken*2/3+n) || f.taken == 0 {
		t.Errorf("the broker has taken %d; it has been restarted: %t", added, f.restarted)
	}
}

func (f *flood) offsets() {
	const n = 100
	f.untilRefused(n, kerr.InvalidCommitOffsetSize, func() []int16 { return f.addGroups(n, floodPartitions) })
}

func (f *flood) groups() {
	const n = 100
	f.untilRefused(n, kerr.InvalidCommitOffsetSize, func() []int16 { return f.addGroups(n, 1) })
}

func (f *flood) transactionalIDs() {
	const n = 100
	f.untilRefused(n, kerr.PolicyViolation, func() []int16 { return f.addIDs(n) })
}

// producers creates a producer for every two batches to each partition, which is when a producer takes most memory.
func (f *flood) producers() {
	const n = 100
	f.untilRefused(n, kerr.PolicyViolation, func() []int16 { return f.addProducers(n, "orders", floodPartitions, 2) })
}

// producersOf puts all producers into one partition, where snapshots and the cleaner copy them.
func (f *flood) producersOf(topic string) {
	const n = 500
	f.untilRefused(n, kerr.PolicyViolation, func() []int16 { return f.addProducers(n, topic, 1, 1) })
}

func (f *flood) partitions() {
	f.untilRefused(1, kerr.PolicyViolation, func() []int16 { return []int16{f.addTopic(f.name(), 50)} })
}

// The next four methods try to add state, and return the error codes.

func (f *flood) addGroups(n, partitions int) (codes []int16) {
	next := func(int) kmsg.Request {
		req := commitRequest(f.name())
		req.Topics[0].Partitions = req.Topics[0].Partitions[:partitions]
		return req
	}
	for _, r := range askAll[*kmsg.OffsetCommitResponse](f.t, f.conn, n, next) {
		codes = append(codes, r.Topics[0].Partitions[0].ErrorCode)
	}
	return codes
}

func (f *flood) addIDs(n int) (codes []int16) {
	for _, r := range askAll[*kmsg.InitProducerIDResponse](f.t, f.conn, n, func(int) kmsg.Request { return initRequest(new(f.name())) }) {
		codes = append(codes, r.ErrorCode)
	}
	return codes
}

// addProducers lets each producer write so many batches to every partition.
func (f *flood) addProducers(n int, topic string, partitions int32, batches int) (codes []int16) {
	var ids []int64
	for _, r := range askAll[*kmsg.InitProducerIDResponse](f.t, f.conn, n, func(int) kmsg.Request { return initRequest(nil) }) {
		if r.ErrorCode == 0 {
			ids = append(ids, r.ProducerID)
		} else {
			codes = append(codes, r.ErrorCode)
		}
	}
	for i, r := range askAll[*kmsg.ProduceResponse](f.t, f.conn, batches*len(ids), func(i int) kmsg.Request {
		o := batch.BuilderOptions{Producer: batch.Producer{ID: ids[i/batches]}, BaseSequence: int32(i % batches)}
		return produceRequest(topic, partitions, f.build(o, nil))
	}) {
		if i%batches == 0 {
			codes = append(codes, r.Topics[0].Partitions[partitions-1].ErrorCode)
		}
	}
	return codes
}

// addTopic also writes to each partition, because an empty one takes less memory.
func (f *flood) addTopic(name string, partitions int32) int16 {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}
	req := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
	if code := ask[*kmsg.CreateTopicsResponse](f.t, f.conn, req).Topics[0].ErrorCode; code != 0 {
		return code
	}
	written := ask[*kmsg.ProduceResponse](f.t, f.conn, produceRequest(name, partitions, f.build(batch.Plain, nil)))
	return written.Topics[0].Partitions[partitions-1].ErrorCode
}

// served fails the test if any code is an error.
func (f *flood) served(what string, codes ...int16) {
	f.t.Helper()
	for _, code := range codes {
		if code != 0 {
			f.t.Fatalf("%s: %v", what, kerr.ErrorForCode(code))
		}
	}
}

// checkNewcomers checks that there is room for new clients of the kinds that a flood has not added.
func (f *flood) checkNewcomers(flooded string) {
	for kind, add := range map[string]func() []int16{
		"groups":            func() []int16 { return f.addGroups(100, floodPartitions) },
		"transactional ids": func() []int16 { return f.addIDs(100) },
		"producers":         func() []int16 { return f.addProducers(100, "orders", floodPartitions, 1) },
		"partitions":        func() []int16 { return []int16{f.addTopic(f.name(), 50)} },
	} {
		if !strings.HasPrefix(flooded, kind) {
			f.served("new "+kind, add()...)
		}
	}
}

// packed returns a small batch whose records decompress to nearly so many MiB.
func (f *flood) packed(mib int64) batch.Batch {
	o := batch.Plain
	o.Codec = batch.CodecZstd
	return f.build(o, slices.Repeat([][]byte{bytes.Repeat([]byte("status: nominal;"), 16<<10)}, int(4*mib-1))...)
}

// awaitCleaning replaces the first record of the batch at an offset, and waits until the cleaner has removed it.
func (f *flood) awaitCleaning(offset int64) {
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
		must(f.t, kerr.ErrorForCode(f.produce("state", f.build(batch.Plain, []byte("new"))).ErrorCode))
		p := ask[*kmsg.FetchResponse](f.t, f.conn, fetchRequest("state", offset, 0)).Topics[0].Partitions[0]
		b, err := batch.Parse(p.RecordBatches)
		must(f.t, err)
		if b.BaseOffset() == offset && b.RecordCount() <= b.LastOffsetDelta() {
			return
		}
	}
	f.t.Error("the batch is not cleaned")
}

func (f *flood) compressed() {
	if code := f.produce("state", f.packed(129)).ErrorCode; code != kerr.MessageTooLarge.Code {
		f.t.Errorf("a batch of 129 MiB gets the code %d", code)
	}
	a := f.produce("state", f.packed(*limitMiB/32))
	must(f.t, kerr.ErrorForCode(a.ErrorCode))
	f.awaitCleaning(a.BaseOffset)
}

// oldBatch stores a batch with a higher limit. After the restart, the broker has to search and clean it.
func (f *flood) oldBatch() {
	if !f.restarted {
		f.oldSince = time.Now().UnixMilli() + 1
		time.Sleep(2 * time.Millisecond)
		a := f.produce("state", f.packed(120))
		must(f.t, kerr.ErrorForCode(a.ErrorCode))
		f.oldAt = a.BaseOffset
		return
	}
	search := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "state",
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: f.oldSince}}}}}
	for _, r := range askAll[*kmsg.ListOffsetsResponse](f.t, f.conn, 5, func(int) kmsg.Request { return search }) {
		if a := r.Topics[0].Partitions[0]; a.ErrorCode != 0 || a.Offset < f.oldAt || a.Offset > f.oldAt+1 {
			f.t.Errorf("a search by time finds the offset %d with the code %d, want the start of the batch at %d", a.Offset, a.ErrorCode, f.oldAt)
		}
	}
	f.awaitCleaning(f.oldAt)
}

// connections opens connections that wait for records, until one is refused.
func (f *flood) connections() {
	end := f.produce("orders", f.build(batch.Plain, nil)).BaseOffset + 1
	large := initRequest(new(strings.Repeat("-", 15_000))) // It fills the buffers of TLS.
	large.TransactionTimeoutMillis = -1
	frames := append(frame(large), frame(fetchRequest("orders", end, patience))...)
	for n := 0; ; n++ {
		c, err := f.dial()
		if err == nil {
			defer c.Close()
			_, err = c.Write(frames)
		}
		if err == nil {
			_, err = c.receive(large)
		}
		if err != nil {
			f.t.Logf("the broker has taken %d connections: %v", n, err)
			f.checkRegular()
			if n < 200 || !f.logs("(max.connections)") {
				f.t.Errorf("connection %d was not refused because of the limit", n)
			}
			return
		}
	}
}

// logs reports whether a text appears in the log of the broker within a short time.
func (f *flood) logs(text string) bool {
	for range 50 {
		if strings.Contains(f.broker.Output(), text) {
			return true
		}
		time.Sleep(100 * time.Millisecond)
	}
	return false
}

// slowProducers checks that a fast producer is served while many others upload large batches at 100 KiB/s.
func (f *flood) slowProducers() {
	noise := make([]byte, 900<<10)
	rand.Read(noise)
	large := f.build(batch.Plain, noise)
	upload := frame(produceRequest("orders", 1, large))
	var uploading sync.WaitGroup
	defer uploading.Wait()
	for range 300 {
		c, err := f.dial()
		must(f.t, err)
		defer c.Close()
		uploading.Go(func() {
			for part := range slices.Chunk(upload, 50<<10) {
				if _, err := c.Write(part); err != nil {
					return
				}
				time.Sleep(time.Second / 2)
			}
		})
	}
	for range 5 {
		time.Sleep(2 * time.Second)
		began := time.Now()
		must(f.t, kerr.ErrorForCode(f.produce("orders", large).ErrorCode))
		if took := time.Since(began); took > 10*time.Second {
			f.t.Errorf("a fast producer has waited for %v", took)
		}
	}
}
