package broker

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"net"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// The slow clients of these tests pause until the test lets them go on, and the broker never closes their connections.
// Together they need several times the memory of the broker.
const (
	slowClients = 16
	slowBytes   = 700_000
	slowMemory  = 3 * mib
)

// slowBed is a broker with little memory and small socket buffers.
type slowBed struct {
	*Broker
	t      *testing.T
	secure bool
	batch  batch.Batch // of slowBytes random bytes
}

func newSlowBed(t *testing.T, secure bool, store oncelog.Options) *slowBed {
	o := Options{RequestBytesMax: mib, MemoryMax: slowMemory, SocketBufferBytes: 32 << 10, Store: store}
	o.Store.Durability, o.Store.Direct = oncelog.DurabilityOS, true
	if secure {
		public, private, _ := ed25519.GenerateKey(nil)
		der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
		if err != nil {
			t.Fatal(err)
		}
		o.Listeners = []Listener{{TLS: &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}}}}
	}
	b, err := Start(t.TempDir(), o)
	if err == nil {
		t.Cleanup(func() {
			// The context has ended, so the store may still write after the first call. The second one waits for it.
			_ = b.Close(t.Context())
			_ = b.Store().Close(context.Background())
		})
		err = b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: 50})
	}
	if err != nil {
		t.Fatal(err)
	}
	b.patient.Store(int64(time.Hour))
	value := make([]byte, slowBytes)
	rand.Read(value)
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(1, nil, value)
	k := &slowBed{Broker: b, t: t, secure: secure}
	if k.batch, err = w.Finish(); err != nil {
		t.Fatal(err)
	}
	return k
}

func (k *slowBed) dial() *pipeline {
	p := newPipeline(k.t, k.Broker)
	if err := p.Conn.(*net.TCPConn).SetReadBuffer(128 << 10); err != nil {
		k.t.Fatal(err)
	}
	if k.secure {
		p.Conn = tls.Client(p.Conn, &tls.Config{InsecureSkipVerify: true})
	}
	return p
}

// produceAndFetch is a fast client.
func (k *slowBed) produceAndFetch() {
	k.t.Helper()
	p := k.dial()
	if code := roundTrip[*kmsg.ProduceResponse](p, produceOrders(k.batch)).Topics[0].Partitions[0].ErrorCode; code != 0 {
		k.t.Fatalf("a fast producer gets the code %d", code)
	}
	k.wantBatch(roundTrip[kmsg.Response](p, fetchOrders(1, 0)))
}

func (k *slowBed) wantBatch(resp kmsg.Response) {
	k.t.Helper()
	got := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches
	if len(got) < len(k.batch) || !bytes.Equal(got[batch.HeaderSize:len(k.batch)], k.batch[batch.HeaderSize:]) {
		k.t.Errorf("a consumer gets %d other bytes than were produced", len(got))
	}
}

func (k *slowBed) wantNothingHeld() {
	k.t.Helper()
	until(k.t, "the memory and the spool are free", func() bool { return k.account.Used() == 0 && k.spool.Used() == 0 })
}

// startUploads starts producers that pause in their requests. The result lets them finish, and waits for their responses.
func (k *slowBed) startUploads() (finish func()) {
	req := produceOrders(k.batch)
	frame := framed(req)
	resume := make(chan struct{})
	var clients sync.WaitGroup
	for i := range slowClients {
		p := k.dial()
		pause := slowBytes - i*1001
		clients.Go(func() {
			_, _ = p.Write(frame[:pause]) // The read fails too.
			<-resume
			_, _ = p.Write(frame[pause:])
			resp, err := p.receive(req)
			if err != nil || resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode != 0 {
				k.t.Errorf("a slow producer gets %+v: %v", resp, err)
			}
		})
	}
	finish = sync.OnceFunc(func() {
		close(resume)
		clients.Wait()
	})
	k.t.Cleanup(finish)
	return finish
}

// startDownloads starts consumers that do not read. The result reads their responses, and that of a further request.
func (k *slowBed) startDownloads(req *kmsg.FetchRequest) (finish func()) {
	var all []*pipeline
	next := &kmsg.MetadataRequest{Version: 9}
	for range slowClients {
		p := k.dial()
		p.post(req, next)
		all = append(all, p)
	}
	return func() {
		var clients sync.WaitGroup
		for _, p := range all {
			clients.Go(func() {
				resp, err := p.receive(req)
				if err == nil {
					k.wantBatch(resp)
					_, err = p.receive(next)
				}
				if err != nil {
					k.t.Errorf("a slow consumer: %v", err)
				}
			})
		}
		clients.Wait()
	}
}

func (k *slowBed) untilMostAreSpooled() {
	k.t.Helper()
	until(k.t, "most slow transfers are in the spool", func() bool { return k.spool.Used() > slowMemory })
}

func withAndWithoutTLS(t *testing.T, test func(t *testing.T, secure bool)) {
	t.Run("plain", func(t *testing.T) { test(t, false) })
	t.Run("TLS", func(t *testing.T) { test(t, true) })
}

func TestSlow_Uploads(t *testing.T) {
	sample.Slow(t)
	withAndWithoutTLS(t, func(t *testing.T, secure bool) {
		k := newSlowBed(t, secure, oncelog.Options{})
		for range slowClients { // These announce a request and send nothing.
			if _, err := k.dial().Write(binary.BigEndian.AppendUint32(nil, mib)); err != nil {
				t.Fatal(err)
			}
		}
		finish := k.startUploads()
		k.untilMostAreSpooled()
		k.produceAndFetch()
		finish()
		k.wantNothingHeld()
	})
}

// TestSlow_SilentAfterLargeRequest: a client that has sent a large request gets the memory for its next one at once.
func TestSlow_SilentAfterLargeRequest(t *testing.T) {
	k := newSlowBed(t, false, oncelog.Options{})
	for range slowClients {
		p := k.dial()
		roundTrip[kmsg.Response](p, produceOrders(k.batch))
		if _, err := p.Write(framed(produceOrders(k.batch))[:6]); err != nil {
			t.Fatal(err)
		}
	}
	k.produceAndFetch()
}

func TestSlow_Downloads(t *testing.T) {
	sample.Slow(t)
	withAndWithoutTLS(t, func(t *testing.T, secure bool) {
		k := newSlowBed(t, secure, oncelog.Options{Pread: true})
		k.produceAndFetch()
		for _, minBytes := range []int32{1, mib} { // With more, the goroutine that writes sends the response.
			req := fetchOrders(1, 10*time.Millisecond)
			req.MinBytes, req.Topics[0].Partitions[0].PartitionMaxBytes = minBytes, 2*mib
			finish := k.startDownloads(req)
			k.untilMostAreSpooled()
			k.wantBatch(roundTrip[kmsg.Response](k.dial(), req))
			finish()
			k.wantNothingHeld()
		}
	})
}

// TestSlow_DownloadsFromFiles: the records take no memory, but the answers for many partitions do.
func TestSlow_DownloadsFromFiles(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux sends records from their files")
	}
	k := newSlowBed(t, false, oncelog.Options{CheckpointInterval: 100 * time.Millisecond})
	k.produceAndFetch()
	until(t, "the records can be sent from their file", func() bool {
		asked := []oncelog.FetchRequest{{Topic: "orders"}}
		results, err := k.Store().Fetch(t.Context(), asked, oncelog.FetchOptions{InPlace: true})
		if err != nil {
			t.Fatal(err)
		}
		defer results[0].Close()
		return results[0].CanSendFile()
	})
	others := k.account.Claim(0)
	others.TryTake(slowMemory / 2)
	finish := k.startDownloads(fetchOrders(50, 0))
	until(t, "the responses hold no memory", func() bool { return k.spool.Used() > 0 && k.account.Used() == others.Held() })
	others.Close()
	finish()
	k.wantNothingHeld()
}

// TestSlow_SpoolFails: a transfer that the spool refuses at any point continues in memory.
func TestSlow_SpoolFails(t *testing.T) {
	sample.Slow(t)
	withAndWithoutTLS(t, func(t *testing.T, secure bool) {
		var writesLeft atomic.Int64
		faulty := faultfs.New(vfs.Machine(), faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Write && filepath.Base(op.Name) == "oncelog.spool" && writesLeft.Add(-1) < 0 {
				return syscall.ENOSPC
			}
			return nil
		}})
		k := newSlowBed(t, secure, oncelog.Options{FS: faulty, Pread: true})
		k.produceAndFetch()
		for _, start := range []func() func(){k.startUploads, func() func() { return k.startDownloads(fetchOrders(1, 0)) }} {
			writesLeft.Store(75)
			finish := start()
			until(t, "the spool has failed", func() bool { return writesLeft.Load() < 0 })
			finish()
			k.wantNothingHeld()
		}
	})
}

// TestSlow_ClientsLeave: the spool is free again when its clients are gone, or when the broker stops.
func TestSlow_ClientsLeave(t *testing.T) {
	sample.Slow(t)
	k := newSlowBed(t, true, oncelog.Options{})
	k.produceAndFetch()
	for _, stops := range []bool{false, true} {
		var all []*pipeline
		for range slowClients {
			consumer, producer := k.dial(), k.dial()
			consumer.post(fetchOrders(1, 0))
			if _, err := producer.Write(framed(produceOrders(k.batch))[:slowBytes/2]); err != nil {
				t.Fatal(err)
			}
			all = append(all, consumer, producer)
		}
		k.untilMostAreSpooled()
		if stops {
			if err := k.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for _, p := range all {
			p.Conn.(*tls.Conn).NetConn().Close()
		}
		k.wantNothingHeld()
	}
}

// TestSlow_NoSpoolWithEnoughMemory: a pause alone causes no I/O.
func TestSlow_NoSpoolWithEnoughMemory(t *testing.T) {
	k := newSlowBed(t, false, oncelog.Options{Pread: true})
	p, req := k.dial(), produceOrders(k.batch)
	frame := framed(req)
	for _, part := range [][]byte{frame[:slowBytes/2], append(frame[slowBytes/2:], framed(fetchOrders(1, 0))...)} {
		if _, err := p.Write(part); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * graceMost)
		if used := k.spool.Used(); used > 0 {
			t.Errorf("the spool has %d bytes", used)
		}
	}
	responseTo[kmsg.Response](p, req)
	k.wantBatch(responseTo[kmsg.Response](p, fetchOrders(1, 0)))
}

// TestSlow_UploadsEndTogether: a request that needs memory does not wait for all slow uploads that are complete.
func TestSlow_UploadsEndTogether(t *testing.T) {
	sample.Slow(t)
	k := newSlowBed(t, false, oncelog.Options{})
	finish := k.startUploads()
	k.untilMostAreSpooled()
	others := k.account.Claim(0)
	defer others.Close()
	until(t, "the uploads have left all memory to others", func() bool {
		others.TryTake(k.account.Room())
		return others.Held() == slowMemory
	})
	if err := others.Take(t.Context(), 1); err != nil { // It overdraws the account, so that no upload can.
		t.Fatal(err)
	}
	time.Sleep(2 * holdMax)
	go finish()
	until(t, "an upload waits for memory", k.account.Scarce)
	time.Sleep(200 * time.Millisecond) // The others are complete too.
	if ahead := k.account.Lacking() / slowBytes; ahead > 1 {
		t.Errorf("%d slow uploads are ahead of a new request", ahead)
	}
	others.Close()
	finish()
	k.wantNothingHeld()
}
