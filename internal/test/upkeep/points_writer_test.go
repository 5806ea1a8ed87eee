package upkeep

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

var (
	ctx    = context.Background()
	orders = oncelog.TopicPartition{Topic: "orders"}
	quiet  = oncelog.TopicPartition{Topic: "orders", Index: 1}
)

// site is a store with a bucket, and a clock that the test moves.
type site struct {
	*oncelog.Store
	t       *testing.T
	bucket  *membucket.Bucket
	options oncelog.Options
	now     *atomic.Int64 // ms
}

// newSite returns a store with the topic orders. Only SyncTier does the work of its bucket.
func newSite(t *testing.T, manual bool, c oncelog.TopicConfig) *site {
	s := &site{t: t, bucket: membucket.New(), now: new(atomic.Int64)}
	s.now.Store(1_800_000_000_000)
	s.options = oncelog.Options{FS: oncelog.NewMemFS(), Manual: manual, MemoryBytes: 4 << 20, Now: func() time.Time { return time.UnixMilli(s.now.Load()) },
		Tier: oncelog.TierOptions{Bucket: s.bucket, Interval: time.Hour, RestorePointInterval: time.Hour}}
	s.bucket.SetClock(s.options.Now)
	s.open()
	c.Partitions = 2
	must(t, s.CreateTopic(ctx, orders.Topic, c))
	return s
}

func (s *site) open() {
	store, err := oncelog.Open("data", s.options)
	must(s.t, err)
	s.Store = store
	s.t.Cleanup(func() { must(s.t, store.Close(ctx)) })
}

func (s *site) restart() {
	must(s.t, s.Close(ctx))
	s.open()
}

func (s *site) append(tp oncelog.TopicPartition, value []byte) {
	var w batch.Builder
	w.Reset(nil, batch.BuilderOptions{Producer: batch.Producer{ID: batch.None, Epoch: batch.None}, BaseSequence: batch.None})
	w.Add(s.now.Load(), []byte("key"), value)
	b, err := w.Finish()
	must(s.t, err)
	_, err = s.Append(ctx, tp, b, oncelog.AppendOptions{})
	must(s.t, err)
}

// fill appends so many bytes that do not compress.
func (s *site) fill(tp oncelog.TopicPartition, total, each int) {
	value, source := make([]byte, each), rand.NewChaCha8([32]byte{})
	for range total / each {
		_, _ = source.Read(value) // it does not fail
		s.append(tp, value)
	}
}

// after lets time pass, does a round, and returns the bytes that were uploaded.
func (s *site) after(d time.Duration) int64 {
	s.t.Helper()
	s.now.Add(d.Milliseconds())
	before := s.bucket.Counts().BytesPut
	must(s.t, s.SyncTier(ctx))
	return s.bucket.Counts().BytesPut - before
}

func (s *site) objects(kind string) []string {
	return slices.DeleteFunc(s.bucket.Names(), func(name string) bool { return !strings.Contains(name, "/"+kind+"/") })
}

func (s *site) restore(o oncelog.RestoreOptions) (*site, error) {
	copied := *s
	copied.options.FS = oncelog.NewMemFS()
	o.FS, o.Now = copied.options.FS, s.options.Now
	if _, err := oncelog.Restore(ctx, s.bucket, "data", o); err != nil {
		if entries, _ := o.FS.ReadDir("."); len(entries) > 0 {
			s.t.Errorf("a restore that has failed leaves %s", entries[0].Name())
		}
		return nil, err
	}
	copied.open()
	return &copied, nil
}

func values(t *testing.T, s *oncelog.Store, tp oncelog.TopicPartition) (list []string) {
	r, err := s.NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{tp}, Isolation: oncelog.ReadCommitted})
	must(t, err)
	defer r.Close()
	for record, err := range r.Records(ctx) {
		must(t, err)
		list = append(list, string(record.Value))
	}
	return list
}

// checkRestores checks that the newest point has the records of the store.
func (s *site) checkRestores() {
	s.t.Helper()
	copied, err := s.restore(oncelog.RestoreOptions{Store: s.Metrics().Tier.Store})
	must(s.t, err)
	for _, tp := range []oncelog.TopicPartition{orders, quiet} {
		if got, want := values(s.t, copied.Store, tp), values(s.t, s.Store, tp); !slices.Equal(got, want) {
			s.t.Errorf("%s is restored with %d records, which are not the %d of the original", tp, len(got), len(want))
		}
	}
}

func TestWrite_UploadsOnlyWhatIsNew(t *testing.T) {
	for name, cleanup := range map[string]oncelog.Cleanup{"plain": oncelog.CleanupDelete, "compacted": oncelog.CleanupCompact} {
		t.Run(name, func(t *testing.T) {
			const total, little = 1 << 20, 8 << 10
			s := newSite(t, true, oncelog.TopicConfig{Cleanup: cleanup, SegmentBytes: 300 << 10})
			s.fill(orders, total, 4<<10)
			if n := s.after(time.Minute); n < total || n > total+total/10 {
				t.Errorf("the first point of %d bytes took %d", total, n)
			}
			s.append(orders, []byte("one more"))
			if n := s.after(time.Minute); n == 0 || n > little {
				t.Errorf("a point with one more record took %d bytes", n)
			}
			s.restart()
			s.append(orders, []byte("after a restart"))
			if n := s.after(time.Minute); n == 0 || n > little {
				t.Errorf("a point after a restart took %d bytes", n)
			}
			s.checkRestores()
		})
	}
}

func TestWrite_IdleStoreUploadsNothing(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{Tiered: true, SegmentBytes: 4 << 10, LocalRetentionBytes: 1})
	for range 10 {
		s.fill(orders, 3<<10, 1<<10)
		s.after(time.Minute)
	}
	s.after(time.Minute) // for the claim, which follows the state topic
	newest := s.Metrics().Tier.RestorePoints.Newest
	for hour := range 100 {
		s.Work(ctx)
		if n := s.after(time.Hour); n != 0 {
			t.Fatalf("after %d idle hours it uploads %d bytes", hour, n)
		}
	}
	if m := s.Metrics().Tier.RestorePoints; !m.Enabled || !m.Newest.Equal(newest) || m.Current.UnixMilli() != s.now.Load() || len(s.objects("points")) != 1 {
		t.Errorf("it has %d points, and reports %+v", len(s.objects("points")), m)
	}
	s.checkRestores()
}

func TestWrite_ObjectsStayBoundedOverMonths(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{})
	s.append(quiet, []byte("the only record"))
	rounds, most := sample.Size(3000, 200), 0
	for i := range rounds {
		s.append(orders, []byte(fmt.Sprint("order ", i)))
		s.after(20 * time.Minute)
		most = max(most, len(s.bucket.Names()))
	}
	// About 30 points are kept, and each names some tens of packs, most of which it shares with others.
	if c := s.bucket.Counts(); most > 150 || c.Puts > 4*int64(rounds) || c.Gets > 4*int64(rounds) || c.Lists > 10*int64(rounds) {
		t.Errorf("%d points took up to %d objects, and %+v", rounds, most, c)
	}
	s.checkRestores()
}

func TestWrite_ContinuesALargeUploadAfterAFailure(t *testing.T) {
	sample.Slow(t)
	const total, pack = 50 << 20, 16 << 20
	s := newSite(t, true, oncelog.TopicConfig{})
	s.fill(orders, total, 512<<10)
	packs := 0
	s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
		if r.Op == membucket.OpPut && strings.Contains(r.Name, "/packs/") {
			if packs++; packs == 3 {
				f.Err = membucket.ErrInjected
			}
		}
		return f
	})
	if err := s.SyncTier(ctx); !errors.Is(err, membucket.ErrInjected) || len(s.objects("points")) != 0 {
		t.Fatalf("the first round leaves %v: %v", s.objects("points"), err)
	}
	if n := s.after(2 * time.Hour); n > total-pack-pack/2 {
		t.Errorf("the second round uploads %d of %d bytes", n, total)
	}
	var done, all int64
	_, err := s.restore(oncelog.RestoreOptions{Progress: func(d, total int64) { done, all = d, total }})
	if must(t, err); done != all || all < total {
		t.Errorf("the progress ends at %d of %d", done, all)
	}
	s.checkRestores()
}

func TestWrite_ReportsAMissingPackAndUploadsItAgain(t *testing.T) {
	for name, notice := range map[string]func(*site){
		"running":  func(s *site) { s.after(time.Hour) },
		"starting": (*site).restart,
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, true, oncelog.TopicConfig{})
			s.append(orders, []byte("first"))
			s.after(time.Minute)
			s.after(time.Minute)
			for _, name := range s.objects("packs") {
				s.bucket.Remove(name)
			}
			if _, err := s.restore(oncelog.RestoreOptions{}); !errors.Is(err, oncelog.ErrRestorePointDamaged) {
				t.Fatal(err)
			}
			notice(s)
			if err := s.SyncTier(ctx); err == nil || !strings.Contains(err.Error(), "lifecycle rule") {
				t.Errorf("the round returns %v", err)
			}
			s.checkRestores()
			s.after(time.Hour)
			s.after(time.Minute)
		})
	}
}

func TestWrite_RemovedRecordsLeaveTheBucket(t *testing.T) {
	secret := []byte("the secret of a customer")
	s := newSite(t, true, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete})
	s.append(orders, secret)
	s.fill(quiet, 64<<10, 1<<10) // which keeps most of the pack in use
	s.after(time.Minute)
	p, err := s.Find(orders)
	must(t, err)
	_, err = p.DeleteRecords(ctx, 1)
	must(t, err)
	has := func(name string) bool {
		content, _ := s.bucket.Content(name)
		return bytes.Contains(content, secret)
	}
	if !slices.ContainsFunc(s.bucket.Names(), has) {
		t.Fatal("the bucket never had the record")
	}
	for range 24 + 24 + 3 { // the bound of docs/reference/limits.md
		s.Work(ctx)
		s.after(time.Hour)
	}
	if i := slices.IndexFunc(s.bucket.Names(), has); i >= 0 {
		t.Errorf("%s has the deleted record", s.bucket.Names()[i])
	}
	s.checkRestores()
}

func TestRestore_DamagedNewestPoint(t *testing.T) {
	for _, kind := range []string{"points", "packs"} {
		t.Run(kind, func(t *testing.T) {
			s := newSite(t, true, oncelog.TopicConfig{})
			s.append(orders, []byte("first"))
			s.after(time.Minute)
			s.append(orders, []byte("second"))
			s.after(time.Minute)
			name := slices.Max(s.objects(kind))
			content, _ := s.bucket.Content(name)
			content[len(content)/2] ^= 1
			s.bucket.Set(name, content)
			before := s.bucket.Names()
			points, err := oncelog.RestorePoints(ctx, s.bucket)
			if must(t, err); len(points) != 2 || points[0].Err != nil || (points[1].Err != nil) != (kind == "points") {
				t.Fatalf("the points are %+v", points)
			}
			_, err = s.restore(oncelog.RestoreOptions{})
			if !errors.Is(err, oncelog.ErrRestorePointDamaged) || !strings.Contains(err.Error(), name) || !strings.Contains(err.Error(), points[0].ID) {
				t.Errorf("the error does not name %s and the point %s: %v", name, points[0].ID, err)
			}
			if !slices.Equal(before, s.bucket.Names()) {
				t.Errorf("the restore leaves %v", s.bucket.Names())
			}
			copied, err := s.restore(oncelog.RestoreOptions{Point: points[0].ID})
			if must(t, err); !slices.Equal(values(t, copied.Store, orders), []string{"first"}) {
				t.Errorf("the earlier point has %q", values(t, copied.Store, orders))
			}
		})
	}
}

func TestRestore_ChoosesAmongStores(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{})
	for _, o := range []oncelog.RestoreOptions{{}, {Store: "0123456789abcdef"}, {Point: "1-00000000"}} {
		if _, err := s.restore(o); !errors.Is(err, oncelog.ErrNoRestorePoint) {
			t.Errorf("%+v: %v", o, err)
		}
	}
	s.after(time.Minute)
	successor, err := s.restore(oncelog.RestoreOptions{})
	must(t, err)
	successor.append(orders, []byte("of the successor"))
	successor.after(time.Minute)
	if got := s.chosen(); got != successor.Metrics().Tier.Store {
		t.Errorf("it chooses %q, and not the successor", got)
	}
	s.append(orders, []byte("the original still runs"))
	s.after(time.Minute)
	if _, err := s.restore(oncelog.RestoreOptions{}); !errors.Is(err, oncelog.ErrSeveralStores) {
		t.Error(err)
	}
	s.checkRestores()
	successor.checkRestores()
}

func TestRestore_RepeatsFailedRequests(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{})
	s.append(orders, []byte("first"))
	s.after(time.Minute)
	var requests atomic.Int64
	s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
		if n := requests.Add(1); n%4 == 0 {
			f.Err, f.Applied = membucket.ErrInjected, true
		} else if n%4 == 1 && r.Op == membucket.OpGet && !strings.HasPrefix(r.Name, "claims/") {
			f.Flip = true
		}
		return f
	})
	s.checkRestores()
}

// Transactions run on several goroutines while points are written in the background.
func TestRestore_PointsOfABusyStoreHaveWholeTransactions(t *testing.T) {
	s := newSite(t, false, oncelog.TopicConfig{Tiered: true, SegmentBytes: 2 << 10, LocalRetentionBytes: 1})
	s.options.Tier.Interval, s.options.Tier.RestorePointInterval = time.Millisecond, time.Millisecond
	s.restart()
	var writers sync.WaitGroup
	for w := range 3 {
		writers.Go(func() {
			p, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: fmt.Sprint("writer", w)})
			for i := 0; err == nil && (i < 100 || s.Metrics().Tier.RestorePoints.Written < 5); i++ {
				err = transact(p, fmt.Sprint(w, "/", i), i%4 != 0)
			}
			if err == nil {
				err = p.Close(ctx)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	want := values(t, s.Store, orders)
	must(t, s.Close(ctx))
	points, err := oncelog.RestorePoints(ctx, s.bucket)
	must(t, err)
	s.options.Tier.RestorePointInterval = -1
	for i := 1; i <= 5; i++ {
		copied, err := s.restore(oncelog.RestoreOptions{Point: points[i*len(points)/5-1].ID})
		must(t, err)
		if _, err := copied.Topic(orders.Topic); err != nil {
			continue // the point is from before the topic
		}
		first, second := values(t, copied.Store, orders), values(t, copied.Store, quiet)
		if slices.ContainsFunc(first, func(v string) bool { return !slices.Contains(want, v) }) ||
			!slices.Equal(slices.Sorted(slices.Values(first)), slices.Sorted(slices.Values(second))) {
			t.Errorf("a point has %v in one partition, and %v in the other", first, second)
		}
	}
}

// transact writes a value to both partitions in one transaction.
func transact(p *oncelog.Producer, value string, commit bool) error {
	t, err := p.Begin(ctx)
	for _, tp := range []oncelog.TopicPartition{orders, quiet} {
		if err == nil {
			_, err = t.SendTo(ctx, tp, oncelog.Message{Value: []byte(value)})
		}
		if err == nil {
			err = p.Flush(ctx)
		}
	}
	if err != nil {
		return err
	}
	if commit {
		return t.Commit(ctx)
	}
	return t.Abort(ctx)
}

func TestRestore_QueueContinuesWithWhatWasNotAccepted(t *testing.T) {
	s := newSite(t, false, oncelog.TopicConfig{})
	for _, value := range []string{"accepted", "in progress", "waiting"} {
		s.append(orders, []byte(value))
	}
	receive := func(store *oncelog.Store, n int) (*oncelog.Queue, []*oncelog.Delivery) {
		q, err := store.NewQueue(ctx, oncelog.QueueOptions{Group: "workers", Topic: orders.Topic})
		must(t, err)
		t.Cleanup(func() { must(t, q.Close(ctx)) })
		deliveries := make([]*oncelog.Delivery, n)
		for i := range deliveries {
			deliveries[i], err = q.Receive(ctx)
			must(t, err)
		}
		return q, deliveries
	}
	q, first := receive(s.Store, 2)
	must(t, q.Accept(ctx, first[0]))
	s.after(time.Second)
	must(t, q.Accept(ctx, first[1])) // after the point
	copied, err := s.restore(oncelog.RestoreOptions{})
	must(t, err)
	if _, got := receive(copied.Store, 2); string(got[0].Value) != "in progress" || string(got[1].Value) != "waiting" {
		t.Errorf("the restored queue delivers %q and %q", got[0].Value, got[1].Value)
	}
}

// The value and its tombstone are both gone by the second point, which must not keep the run with the value.
func TestWrite_CompactedSegmentIsUploadedAgain(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, TombstoneAge: time.Millisecond})
	compact := func() {
		s.now.Add(1000)
		_, err := s.Compact(ctx, orders, oncelog.CompactOptions{Active: true})
		must(t, err)
	}
	s.append(orders, []byte("value"))
	compact()
	s.after(time.Second)
	s.append(orders, nil)
	compact()
	compact()
	if got := values(t, s.Store, orders); len(got) != 0 {
		t.Fatalf("compaction has left %q", got)
	}
	s.after(time.Second)
	s.checkRestores()
}

func TestWrite_FailingAttemptsDoNotFillTheBucket(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{})
	s.after(time.Minute)
	s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
		if r.Op == membucket.OpPut && strings.Contains(r.Name, "/points/") {
			f.Err = membucket.ErrInjected
		}
		return f
	})
	for range 80 {
		s.append(orders, []byte("order"))
		s.now.Add(time.Hour.Milliseconds())
		if err := s.SyncTier(ctx); !errors.Is(err, membucket.ErrInjected) {
			t.Fatal(err)
		}
	}
	if packs := len(s.objects("packs")); packs > 3*7 { // as many as the segment has runs
		t.Errorf("80 attempts leave %d packs", packs)
	}
	s.bucket.SetFaults(nil)
	s.after(time.Minute)
	s.checkRestores()
}

func TestRestore_AnnouncesNoCompaction(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})
	s.append(orders, []byte("value"))
	s.after(time.Minute)
	s.options.Events = func(e oncelog.Event) {
		if e.Kind == oncelog.EventCompactionBegins {
			t.Errorf("the restored store reports: %v", e)
		}
	}
	s.checkRestores()
}
