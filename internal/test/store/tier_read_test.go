package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/log"
)

// readBed is a store with the tiered topic "t" of two partitions, which keeps little on its disk.
// Its methods write to the first partition.
type readBed struct {
	*oncelog.Store
	t       *testing.T
	bucket  *membucket.Bucket
	options oncelog.Options
	written []writtenRecord
}

// writtenRecord is the model of a record.
type writtenRecord struct {
	value   string
	aborted *bool
}

func newReadBed(t *testing.T) *readBed {
	k := &readBed{t: t, bucket: membucket.New()}
	k.options = oncelog.Options{FS: oncelog.NewMemFS(), Tier: oncelog.TierOptions{Bucket: k.bucket, Interval: 1000 * time.Hour, RestorePointInterval: -1}}
	k.Store = k.open(k.options)
	k.must(k.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Partitions: 2, Cleanup: oncelog.CleanupDelete, SegmentBytes: 600, Tiered: true, LocalRetentionBytes: 600}))
	return k
}

func (k *readBed) must(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

func (k *readBed) open(o oncelog.Options) *oncelog.Store {
	k.t.Helper()
	s, err := oncelog.Open("data", o)
	k.must(err)
	k.t.Cleanup(func() { s.Close(context.Background()) })
	return s
}

// reopen empties the cache, and begins a leader epoch.
func (k *readBed) reopen() {
	k.must(k.Close(k.t.Context()))
	k.Store = k.open(k.options)
}

func (k *readBed) first() *oncelog.Partition {
	p, err := k.Find(partition(0))
	k.must(err)
	return p
}

// transact writes overlapping transactions of three producers, many of which span several segments.
func (k *readBed) transact(r *rand.Rand, steps int) {
	ctx := k.t.Context()
	var producers [3]*oncelog.Producer
	var txns [3]*oncelog.Txn
	var outcomes [3]*bool
	end := func(i int) {
		if *outcomes[i] = r.IntN(2) == 0; *outcomes[i] {
			k.must(txns[i].Abort(ctx))
		} else {
			k.must(txns[i].Commit(ctx))
		}
		txns[i] = nil
	}
	for range steps {
		i, err := r.IntN(3), error(nil)
		if producers[i] == nil {
			producers[i], err = k.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: fmt.Sprint("p", i)})
			k.must(err)
		}
		if txns[i] == nil {
			txns[i], err = producers[i].Begin(ctx)
			outcomes[i] = new(false)
			k.must(err)
		}
		value := fmt.Sprint("v", len(k.written))
		_, err = txns[i].SendTo(ctx, partition(0), oncelog.Message{Value: []byte(value), Timestamp: time.Now().Add(time.Duration(r.IntN(400)-200) * time.Second)})
		k.must(errors.Join(err, producers[i].Flush(ctx)))
		if k.written = append(k.written, writtenRecord{value, outcomes[i]}); r.IntN(2+4*i) == 0 {
			end(i)
		}
	}
	for i, p := range producers {
		if txns[i] != nil {
			end(i)
		}
		k.must(p.Close(ctx))
	}
}

// fill appends plain records.
func (k *readBed) fill(n int) {
	for range n {
		k.written = append(k.written, writtenRecord{fmt.Sprint("v", len(k.written)), new(false)})
		mustAppend(k.t, k.Store, partition(0), k.written[len(k.written)-1].value)
	}
}

// offload moves the old segments to the bucket, and returns the local start.
func (k *readBed) offload() int64 {
	k.t.Helper()
	k.must(k.SyncTier(k.t.Context()))
	tier := k.first().Tier()
	if k.must(tier.Err); tier.LocalStart == 0 {
		k.t.Fatal("no segment has left the disk")
	}
	return tier.LocalStart
}

func (k *readBed) want(i oncelog.Isolation) (values []string) {
	for _, r := range k.written {
		if i == oncelog.ReadUncommitted || !*r.aborted {
			values = append(values, r.value)
		}
	}
	return values
}

// readValues returns the values that a new reader gets, up to an error.
func readValues(ctx context.Context, s *oncelog.Store, o oncelog.ReaderOptions) (values []string, err error) {
	o.Topic = "t"
	r, err := s.NewReader(o)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	for record, err := range r.Records(ctx) {
		if err != nil {
			return values, err
		}
		values = append(values, string(record.Value))
	}
	return values, nil
}

// TestTierRead_Readers: every way to read returns the records of the model, from a cold cache.
func TestTierRead_Readers(t *testing.T) {
	k := newReadBed(t)
	k.transact(rand.New(rand.NewPCG(1, 1)), 150)
	k.offload()
	for _, i := range []oncelog.Isolation{oncelog.ReadUncommitted, oncelog.ReadCommitted} {
		for name, read := range map[string]func(r *oncelog.Reader, add func(*oncelog.Record) error) error{
			"Scan": func(r *oncelog.Reader, add func(*oncelog.Record) error) error { return r.Scan(t.Context(), add) },
			"Next": func(r *oncelog.Reader, add func(*oncelog.Record) error) error {
				for range k.want(i) {
					record, err := r.Next(t.Context())
					if err != nil {
						return err
					}
					k.must(add(record))
				}
				return nil
			},
		} {
			k.reopen()
			r, err := k.NewReader(oncelog.ReaderOptions{Topic: "t", Isolation: i})
			k.must(err)
			var got []string
			k.must(read(r, func(record *oncelog.Record) error {
				got = append(got, string(record.Value))
				return nil
			}))
			if r.Close(); !slices.Equal(got, k.want(i)) {
				t.Errorf("%s at %v: got %q, want %q", name, i, got, k.want(i))
			}
		}
		k.reopen()
		r, err := k.NewReader(oncelog.ReaderOptions{Topic: "t", Isolation: i})
		k.must(err)
		if lag, err := r.Lag(); lag != int64(len(k.want(i))) || err != nil {
			t.Errorf("the lag at %v is %d (%v), want %d", i, lag, err, len(k.want(i)))
		}
		r.Close()
	}
}

// answers describes what a partition returns for a read at each offset, and for searches.
func (k *readBed) answers(around time.Time) (list []string) {
	p := k.first()
	at, err := p.Offsets()
	k.must(err)
	for offset := max(at.LogStart-1, 0); offset <= at.LogEnd; offset++ {
		f, err := p.Read(offset, log.ReadOptions{Isolation: oncelog.ReadCommitted, BytesMax: -1})
		epoch, _ := p.EpochFor(offset)
		if list = append(list, fmt.Sprintf("offset %d in epoch %d: %x %v", offset, epoch, f.Bytes(), err)); err == nil {
			list = append(list, fmt.Sprint(f.NextOffset(), f.Frontiers, f.Aborted))
		}
		f.Close()
	}
	for ms := around.UnixMilli() - 210_000; ms < around.UnixMilli()+210_000; ms += 3000 {
		list = append(list, fmt.Sprint(p.OffsetForTime(ms, oncelog.ReadCommitted)))
	}
	return append(list, fmt.Sprint(p.MaxTimestamp(oncelog.ReadCommitted)), fmt.Sprint(p.EpochEnd(0)))
}

// TestTierRead_SameAnswersAsLocal compares a partition before and after its segments have left the disk.
func TestTierRead_SameAnswersAsLocal(t *testing.T) {
	for seed := range uint64(3) {
		k, r, now := newReadBed(t), rand.New(rand.NewPCG(seed, 2)), time.Now()
		k.transact(r, 60)
		k.reopen()
		k.transact(r, 60)
		_, err := k.first().DeleteRecords(t.Context(), int64(seed*11))
		k.must(err)
		want := k.answers(now)
		if local := k.offload(); local < 100 {
			t.Fatalf("the disk has the offsets from %d on", local)
		}
		for _, when := range []string{"after the upload", "after a restart"} {
			for i, got := range k.answers(now) {
				if got != want[i] {
					t.Fatalf("seed %d, %s: got %s, want %s", seed, when, got, want[i])
				}
			}
			k.reopen()
		}
	}
}

// TestTierRead_NoTimestamps: as in Kafka, the first record has the greatest timestamp if none has one.
func TestTierRead_NoTimestamps(t *testing.T) {
	k := newReadBed(t)
	for range 40 {
		var w batch.Builder
		w.Reset(nil, batch.Plain)
		w.Add(batch.None, nil, make([]byte, 200))
		b, err := w.Finish()
		k.must(err)
		_, err = k.first().Append(t.Context(), b, oncelog.AppendOptions{})
		k.must(err)
	}
	expect := func(offset int64) {
		t.Helper()
		found, err := k.first().MaxTimestamp(oncelog.ReadCommitted)
		if found != (log.TimeOffset{Timestamp: batch.None, Offset: offset}) || err != nil {
			t.Fatalf("found %+v (%v), want offset %d", found, err, offset)
		}
	}
	expect(0)
	k.offload()
	expect(0)
	_, err := k.first().DeleteRecords(t.Context(), 3)
	k.must(err)
	expect(3)
}

// TestTierRead_WhileSegmentsMove reads and searches while segments are uploaded and removed.
func TestTierRead_WhileSegmentsMove(t *testing.T) {
	sample.Slow(t)
	k := newReadBed(t)
	ctx, stop := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop()
	p := k.first()
	for range 2 {
		readers.Go(func() {
			for ctx.Err() == nil {
				offset := p.Tier().LocalStart // it leaves the disk next
				at, err := p.Offsets()
				if err != nil || offset >= at.HighWatermark {
					continue
				}
				f, err := p.Read(offset, log.ReadOptions{Isolation: oncelog.ReadCommitted, InPlace: true})
				found, e := p.OffsetForTime(1000+offset, oncelog.ReadCommitted)
				if err != nil || e != nil || f.Len() == 0 || batch.Batch(f.Bytes()).BaseOffset() != offset || found.Offset != offset {
					t.Errorf("offset %d: %d bytes (%v); the search finds %v (%v)", offset, f.Len(), err, found, e)
					stop()
				}
				f.Close()
				time.Sleep(time.Microsecond)
			}
		})
	}
	for i := range int64(200) {
		var w batch.Builder
		w.Reset(nil, batch.Plain)
		w.Add(1000+i, nil, make([]byte, 200))
		b, err := w.Finish()
		k.must(err)
		_, err = p.Append(t.Context(), b, oncelog.AppendOptions{})
		k.must(errors.Join(err, k.SyncTier(t.Context())))
	}
	k.offload()
}

// TestTierRead_DamagedObjects: a reader gets the records before the object, and then an error.
func TestTierRead_DamagedObjects(t *testing.T) {
	k := newReadBed(t)
	k.transact(rand.New(rand.NewPCG(2, 2)), 40)
	local := fmt.Sprintf("%020d", k.offload()) // the name of a segment begins with its base offset
	names := slices.DeleteFunc(k.bucket.Names(), func(name string) bool { return !strings.Contains(name, "/segments/") || path.Base(name) >= local })
	if len(names) < 6 {
		t.Fatalf("only %q have no local copy", names)
	}
	k.options.Manual = true // without pauses between tries
	for i, name := range names {
		content, _ := k.bucket.Content(name)
		switch other, _ := k.bucket.Content(names[(i+2)%len(names)]); i % 3 {
		case 0:
			k.bucket.Remove(name)
		case 1:
			k.bucket.Set(name, content[:len(content)-1])
		case 2:
			k.bucket.Set(name, other)
		}
		k.reopen()
		want := k.want(oncelog.ReadCommitted)
		got, err := readValues(t.Context(), k.Store, oncelog.ReaderOptions{Isolation: oncelog.ReadCommitted})
		if c, ok := errors.AsType[*oncelog.CorruptionError](err); !ok || !strings.HasSuffix(c.File, name) || !slices.Equal(got, want[:len(got)]) {
			t.Fatalf("%s: got %q, %v", name, got, err)
		}
		k.bucket.Set(name, content)
		if got, err := readValues(t.Context(), k.Store, oncelog.ReaderOptions{Isolation: oncelog.ReadCommitted}); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%s is back: got %q, %v", name, got, err)
		}
	}
}

func (k *readBed) hang() {
	k.bucket.SetFaults(func(membucket.Request) membucket.Fault { return membucket.Fault{Hold: membucket.Forever} })
}

// TestTierRead_HangingBucket: the clock of synctest shows which calls wait for the bucket, and how long.
func TestTierRead_HangingBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newReadBed(t)
		k.fill(50)
		local := k.offload()
		mustAppend(t, k.Store, partition(1), "other")
		k.hang()
		cold, warm, idle := oncelog.FetchRequest{TopicPartition: partition(0)}, oncelog.FetchRequest{TopicPartition: partition(1)}, oncelog.FetchRequest{TopicPartition: partition(1), Offset: 1}
		for _, c := range []struct {
			beside oncelog.FetchRequest
			o      oncelog.FetchOptions
			wait   time.Duration
			err    error
		}{
			{warm, oncelog.FetchOptions{}, 0, nil},
			{warm, oncelog.FetchOptions{WaitMax: time.Hour}, 0, nil},
			{oncelog.FetchRequest{TopicPartition: partition(0), Offset: local}, oncelog.FetchOptions{}, 0, nil},
			{idle, oncelog.FetchOptions{NoBucketWait: true}, 0, nil},
			{idle, oncelog.FetchOptions{WaitMax: time.Second}, time.Second, nil},
			{idle, oncelog.FetchOptions{WaitMax: time.Hour}, 29 * time.Second, oncelog.ErrTierUnavailable},
			{idle, oncelog.FetchOptions{}, 30 * time.Second, oncelog.ErrTierUnavailable},
		} {
			began := time.Now()
			got, err := k.Fetch(t.Context(), []oncelog.FetchRequest{cold, c.beside}, c.o)
			if k.must(err); time.Since(began) != c.wait || !errors.Is(got[0].Err, c.err) || got[0].Len() > 0 || got[1].Err != nil || (got[1].Len() > 0) != (c.beside != idle) {
				t.Errorf("%+v: got %+v after %v", c, got, time.Since(began))
			}
			if c.err == nil && got[0].NextOffset() != 0 {
				t.Errorf("%+v: the fetch skips to offset %d", c, got[0].NextOffset())
			}
			got[0].Close()
			got[1].Close()
		}
		_, read := k.first().Read(0, log.ReadOptions{})
		_, searched := k.first().OffsetForTime(0, oncelog.ReadCommitted)
		if !errors.Is(read, oncelog.ErrTierUnavailable) || !errors.Is(searched, oncelog.ErrTierUnavailable) {
			t.Errorf("Read returns %v, and OffsetForTime %v", read, searched)
		}
		time.Sleep(10 * time.Second) // the last error is outdated
		k.checkReaderBesideHang()
	})
}

// checkReaderBesideHang checks that a waiting reader notices an append to the second partition, and
// that Close ends its wait for the first.
func (k *readBed) checkReaderBesideHang() {
	r, err := k.NewReader(oncelog.ReaderOptions{Topic: "t"})
	k.must(err)
	defer r.Close()
	k.must(r.Seek(partition(1), 1))
	began := time.Now()
	go func() {
		time.Sleep(time.Second)
		_, err := k.Append(k.t.Context(), partition(1), recordsOf(batch.Plain, "late"), oncelog.AppendOptions{})
		time.Sleep(time.Second)
		if err = errors.Join(err, k.Close(k.t.Context())); err != nil {
			k.t.Error(err)
		}
	}()
	if record, err := r.Next(k.t.Context()); err != nil || string(record.Value) != "late" || time.Since(began) > 1500*time.Millisecond {
		k.t.Errorf("got %v, %v after %v", record, err, time.Since(began))
	}
	if _, err := r.Next(k.t.Context()); !errors.Is(err, oncelog.ErrClosed) || time.Since(began) > 3*time.Second {
		k.t.Errorf("got %v after %v", err, time.Since(began))
	}
	synctest.Wait()
}

// TestTierRead_DeletedDuringDownload: records that are deleted while they are downloaded do not appear.
func TestTierRead_DeletedDuringDownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newReadBed(t)
		k.fill(50)
		k.offload()
		k.bucket.SetFaults(func(membucket.Request) membucket.Fault { return membucket.Fault{Delay: time.Second} })
		go func() {
			time.Sleep(1500 * time.Millisecond)
			if _, err := k.first().DeleteRecords(t.Context(), 2); err != nil {
				t.Error(err)
			}
		}()
		if got, err := readValues(t.Context(), k.Store, oncelog.ReaderOptions{Reset: oncelog.ResetEarliest, Isolation: oncelog.ReadUncommitted}); err != nil || !slices.Equal(got, k.want(oncelog.ReadUncommitted)[2:]) {
			t.Errorf("got %q, %v", got, err)
		}
	})
}

// TestTierRead_ReadOnly: another process reads the bucket too, also segments that move after it has
// opened the directory. Without the bucket it gets an error that says so.
func TestTierRead_ReadOnly(t *testing.T) {
	k := newReadBed(t)
	k.fill(50)
	local := k.offload()
	k.must(k.Sync(t.Context()))
	o := k.options
	o.ReadOnly = true
	with := k.open(o)
	o.Tier = oncelog.TierOptions{}
	without := k.open(o)
	_, err := readValues(t.Context(), without, oncelog.ReaderOptions{})
	if absent, ok := errors.AsType[*log.RemoteError](err); !ok || absent.LocalStart != local || !strings.Contains(err.Error(), "opened without it") {
		t.Errorf("without the bucket: got %v", err)
	}
	if got, err := readValues(t.Context(), without, oncelog.ReaderOptions{Start: oncelog.Latest()}); err != nil || len(got) > 0 {
		t.Errorf("at the end without the bucket: got %q, %v", got, err)
	}
	k.fill(50)
	k.offload()
	r, err := with.NewReader(oncelog.ReaderOptions{Topic: "t"})
	k.must(err)
	defer r.Close()
	for _, want := range k.want(oncelog.ReadUncommitted) {
		if record, err := r.Next(t.Context()); err != nil || string(record.Value) != want {
			t.Fatalf("got %v, %v, want %s", record, err, want)
		}
	}
}

func TestTierRead_LocalReadsDoNotAllocate(t *testing.T) {
	if sample.IsRace {
		t.Skip("the race detector empties pools")
	}
	k := newReadBed(t)
	k.fill(50)
	request, o := []oncelog.FetchRequest{{TopicPartition: partition(0), Offset: k.offload()}}, oncelog.FetchOptions{Isolation: oncelog.ReadCommitted}
	if n := testing.AllocsPerRun(100, func() {
		results, err := k.Fetch(context.Background(), request, o)
		if err != nil || results[0].Len() == 0 {
			t.Fatal(results, err)
		}
		results[0].Close()
		o.Results = results
	}); n > 0 {
		t.Errorf("a local fetch has %v allocations", n)
	}
}
