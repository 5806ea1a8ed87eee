package broker_test

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker"
)

// These benchmarks measure what idle partitions cost a broker with 512 MiB, which runs in a process of its own. The
// file uses only the public API, so it can be copied into an older release for a comparison.

// BenchmarkIdle_ProduceBesideConsumers compares the latency of 200 Produce requests a second without and with 600
// consumers that wait for 200 empty partitions. An iteration takes about 6 seconds. The ratio should be at most 3.
func BenchmarkIdle_ProduceBesideConsumers(b *testing.B) {
	withAndWithoutSession(b, func(b *testing.B, s *idleServer, session bool) {
		producer := s.dial(b)
		var alone, beside []time.Duration
		var used, elapsed time.Duration
		for b.Loop() {
			alone = append(alone, timeProduce(b, producer)...)
			stop := s.startConsumers(b, 600, 200, session)
			before, began := s.processorTime(b), time.Now()
			beside = append(beside, timeProduce(b, producer)...)
			used += s.processorTime(b) - before
			elapsed += time.Since(began)
			stop()
		}
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(used.Seconds()/elapsed.Seconds(), "broker-cores")
		b.ReportMetric(p90Micros(alone), "p90-alone-µs")
		b.ReportMetric(p90Micros(beside), "p90-beside-µs")
		b.ReportMetric(p90Micros(beside)/p90Micros(alone), "ratio")
	})
}

// BenchmarkIdle_RecordToWideConsumer measures the processor time that the broker takes to pass one record from a
// producer to a waiting consumer of 1,000 partitions.
func BenchmarkIdle_RecordToWideConsumer(b *testing.B) {
	withAndWithoutSession(b, func(b *testing.B, s *idleServer, session bool) {
		producer, consumer, record := s.dial(b), s.dial(b), produceFrame(b)
		req := idleFetch(idlePartitions-1, session)
		req.Topics = slices.Insert(req.Topics, 0, idleTopic("busy", 1))
		passOne := func() {
			consumer.send(b, idleFrame(req))
			time.Sleep(5 * time.Millisecond) // The Fetch waits by then.
			producer.send(b, record)
			resp := kmsg.FetchResponse{Version: req.Version}
			if err := resp.ReadFrom(consumer.mustReceive(b)); err != nil {
				b.Fatal(err)
			}
			producer.mustReceive(b)
			if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions[0].RecordBatches) == 0 || session != (resp.SessionID != 0) {
				b.Fatalf("the response has no record, or the wrong session %d", resp.SessionID)
			}
			req.Topics[0].Partitions[0].FetchOffset++
			if session {
				req.SessionID, req.Topics = resp.SessionID, req.Topics[:1]
				req.SessionEpoch++
			}
		}
		passOne()
		before := s.processorTime(b)
		for b.Loop() {
			passOne()
		}
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(float64((s.processorTime(b)-before).Microseconds())/float64(b.N), "broker-µs/record")
	})
}

const (
	idleDirVariable = "BROKER_BENCH_SERVE" // makes the test binary the broker, with this directory
	idlePartitions  = 1000                 // of the topic "quiet"
	idleWait        = 500 * time.Millisecond
)

// idleServer is the process of a broker. It prints its address, and then its processor time for each line that it reads.
type idleServer struct {
	addr string
	in   io.WriteCloser
	out  *bufio.Reader
}

func withAndWithoutSession(b *testing.B, measure func(b *testing.B, s *idleServer, session bool)) {
	if dir := os.Getenv(idleDirVariable); dir != "" {
		serveIdle(b, dir)
		return
	}
	for _, session := range []bool{false, true} {
		name := b.Name()
		b.Run(fmt.Sprint("session=", session), func(b *testing.B) { measure(b, startIdleServer(b, name), session) })
	}
}

// startIdleServer runs a benchmark in another process, where it serves until the end of b.
func startIdleServer(b *testing.B, benchmark string) *idleServer {
	cmd := exec.Command(os.Args[0], "-test.run=^$", "-test.bench=^"+benchmark+"$", "-test.benchtime=1x")
	cmd.Env = append(os.Environ(), idleDirVariable+"="+b.TempDir(), "GOMEMLIMIT=512MiB", "GOGC=100")
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	mustWork(b, err)
	out, err := cmd.StdoutPipe()
	mustWork(b, err)
	mustWork(b, cmd.Start())
	s := &idleServer{in: in, out: bufio.NewReader(out)}
	b.Cleanup(func() {
		in.Close()
		mustWork(b, cmd.Wait())
	})
	_, err = fmt.Fscanf(s.out, "serves %s\n", &s.addr)
	mustWork(b, err)
	return s
}

// serveIdle is the broker's process. It has the request memory and the floor of the heap that "oncelog serve" chooses.
func serveIdle(b *testing.B, dir string) {
	floor := make([]byte, 8<<20)
	defer runtime.KeepAlive(floor)
	o := broker.Options{MemoryMax: 64 << 20, LargeRequestsAlone: true, Store: oncelog.Options{Durability: oncelog.DurabilityOS}}
	server, err := broker.Start(dir, o)
	mustWork(b, err)
	mustWork(b, server.Store().CreateTopic(b.Context(), "quiet", oncelog.TopicConfig{Partitions: idlePartitions}))
	mustWork(b, server.Store().CreateTopic(b.Context(), "busy", oncelog.TopicConfig{}))
	fmt.Println("serves", server.Addr())
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var used syscall.Rusage
		mustWork(b, syscall.Getrusage(syscall.RUSAGE_SELF, &used))
		fmt.Println(used.Utime.Nano() + used.Stime.Nano())
	}
	mustWork(b, server.Close(b.Context()))
}

func (s *idleServer) processorTime(b *testing.B) (used time.Duration) {
	_, err := fmt.Fprintln(s.in)
	mustWork(b, err)
	_, err = fmt.Fscanln(s.out, &used)
	mustWork(b, err)
	return used
}

// startConsumers starts consumers of the first partitions of "quiet", whose waits end at different times. It returns
// when each has had an answer.
func (s *idleServer) startConsumers(b *testing.B, consumers, partitions int, session bool) (stop func()) {
	var running, answered sync.WaitGroup
	var conns []*idleConn
	answered.Add(consumers)
	for i := range consumers {
		c := s.dial(b)
		conns = append(conns, c)
		running.Go(func() {
			time.Sleep(idleWait * time.Duration(i) / time.Duration(consumers))
			c.consume(idleFetch(partitions, session), sync.OnceFunc(answered.Done))
		})
	}
	answered.Wait()
	time.Sleep(idleWait)
	return func() {
		for _, c := range conns {
			c.Close()
		}
		running.Wait()
		time.Sleep(idleWait) // The broker has ended their last waits by then.
	}
}

// timeProduce returns the latencies of paced requests. A request that an earlier one delays counts from when it was due.
func timeProduce(b *testing.B, c *idleConn) (latencies []time.Duration) {
	record, due := produceFrame(b), time.Now()
	for range 400 {
		due = due.Add(5 * time.Millisecond)
		began := due
		if early := time.Until(due); early > 0 {
			time.Sleep(early)
			began = time.Now()
		}
		c.send(b, record)
		c.mustReceive(b)
		latencies = append(latencies, time.Since(began))
	}
	return latencies
}

func p90Micros(latencies []time.Duration) float64 {
	slices.Sort(latencies)
	return float64(latencies[len(latencies)*9/10].Microseconds())
}

// idleConn is a client that spends little time on its responses, because it shares the cores with the broker.
type idleConn struct {
	net.Conn
	in   *bufio.Reader
	body []byte
}

func (s *idleServer) dial(b *testing.B) *idleConn {
	c, err := net.Dial("tcp", s.addr)
	mustWork(b, err)
	b.Cleanup(func() { c.Close() })
	return &idleConn{Conn: c, in: bufio.NewReaderSize(c, 16<<10)}
}

func (c *idleConn) send(b *testing.B, frame []byte) {
	_, err := c.Write(frame)
	mustWork(b, err)
}

// receive returns the body of a response in a flexible version. It is valid until the next call.
func (c *idleConn) receive() ([]byte, error) {
	var head [9]byte // the size, the correlation id, and no tags
	if _, err := io.ReadFull(c.in, head[:]); err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint32(head[:])) - 5
	c.body = slices.Grow(c.body[:0], size)[:size]
	_, err := io.ReadFull(c.in, c.body)
	return c.body, err
}

func (c *idleConn) mustReceive(b *testing.B) []byte {
	body, err := c.receive()
	mustWork(b, err)
	return body
}

// consume repeats a Fetch until the connection is closed. It calls answered after each response, and at the end.
func (c *idleConn) consume(req *kmsg.FetchRequest, answered func()) {
	defer answered()
	for frame := idleFrame(req); ; answered() {
		_, _ = c.Write(frame) // The read reports an error too.
		body, err := c.receive()
		if err != nil {
			return
		}
		if session := int32(binary.BigEndian.Uint32(body[6:])); session != 0 {
			req.SessionID, req.Topics = session, nil
			req.SessionEpoch++
			frame = idleFrame(req)
		}
	}
}

func idleFetch(partitions int, session bool) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.MaxBytes, req.MaxWaitMillis = 12, 1, 50<<20, int32(idleWait.Milliseconds())
	req.Topics = []kmsg.FetchRequestTopic{idleTopic("quiet", partitions)}
	if session {
		req.SessionEpoch = 0
	}
	return req
}

func idleTopic(name string, partitions int) kmsg.FetchRequestTopic {
	t := kmsg.FetchRequestTopic{Topic: name}
	for i := range int32(partitions) {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.PartitionMaxBytes, p.CurrentLeaderEpoch = i, 1<<20, 0
		t.Partitions = append(t.Partitions, p)
	}
	return t
}

// produceFrame returns a request with one record of 1,000 bytes for "busy".
func produceFrame(b *testing.B) []byte {
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(time.Now().UnixMilli(), nil, make([]byte, 1000))
	records, err := w.Finish()
	mustWork(b, err)
	topic := kmsg.ProduceRequestTopic{Topic: "busy", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}}}
	return idleFrame(&kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 10_000, Topics: []kmsg.ProduceRequestTopic{topic}})
}

func idleFrame(req kmsg.Request) []byte { return new(kmsg.RequestFormatter).AppendRequest(nil, req, 1) }

func mustWork(b *testing.B, err error) {
	if err != nil {
		b.Helper()
		b.Fatal(err)
	}
}
