package store

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// warnedBed is a onceBed without goroutines, whose time passes only in pass.
func warnedBed(t *testing.T, o oncelog.Options, c oncelog.TopicConfig) (b *onceBed, logged *strings.Builder, pass func(time.Duration)) {
	clock := newClock(time.Now())
	logged = new(strings.Builder)
	o.Manual = true
	o.Now = clock.Now
	o.RetentionInterval = time.Second
	o.Logger = slog.New(slog.NewTextHandler(logged, &slog.HandlerOptions{Level: slog.LevelWarn}))
	b = newOnceBed(t, o, c)
	return b, logged, func(d time.Duration) {
		clock.add(d)
		b.Work(t.Context())
	}
}

// Each window has 60 ids and three restarts.
func TestSendOnce_RestartsLeaveLimit(t *testing.T) {
	b, _, pass := warnedBed(t, oncelog.Options{OnceWindow: time.Minute, OnceIDsMax: 64}, oncelog.TopicConfig{Partitions: 2})
	for n := range 150 {
		if n%20 == 19 {
			b.crash()
		}
		b.send(strconv.Itoa(n), false)
		b.send(strconv.Itoa(max(n-60, 0)), true)
		if m := b.Metrics(); m.OnceIDs < min(n+1, 58) || m.OnceIDsMax != 64 {
			t.Fatalf("after %d s, the metrics have %d of %d ids", n, m.OnceIDs, m.OnceIDsMax)
		}
		pass(time.Second)
	}
}

func TestSendOnce_Warnings(t *testing.T) {
	small := oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, SegmentBytes: 600, RetentionBytes: 3000}
	b, logged, pass := warnedBed(t, oncelog.Options{OnceWindow: 10 * time.Second, OnceIDsMax: 50}, small)
	want := func(text string, times int) {
		t.Helper()
		if strings.Count(logged.String(), text) != times {
			t.Fatalf("want %q %d times in this log:\n%s", text, times, logged)
		}
	}
	for n := range 40 { // Retention removes only records that have left the window.
		b.send("slow"+strconv.Itoa(n), false)
		pass(time.Second)
	}
	want("topic=t", 0)
	pass(20 * time.Second)
	for n := range 49 {
		want("OnceIDsMax", n/40)
		b.send(strconv.Itoa(n), false)
	}
	pass(time.Second)
	pass(time.Second)
	want("RetentionBytes is too small", 1)
	succeed(t, b.ChangeTopic(t.Context(), "t", replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})))
	want("CompactionLagMin", 1)
}

// Retention cannot have removed an id of the window if this run has created the topic, or has lasted for the window.
func TestSendOnce_FirstIDAfterRetention(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		small := oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, SegmentBytes: 600, RetentionBytes: 600}
		b, _, pass := warnedBed(t, oncelog.Options{OnceWindow: 30 * time.Second}, small)
		if restarts {
			b.crash()
			pass(30 * time.Second)
		}
		for range 40 {
			must(b.producer.SendAndWait(t.Context(), "t", message("", "other")))
		}
		pass(2 * time.Second)
		b.send("a", false)
	}
}

func TestLoadOnceIDs(t *testing.T) {
	ctx := t.Context()
	b := newOnceBed(t, oncelog.Options{}, oncelog.TopicConfig{})
	b.send("a", false)
	check(b.CreateTopic(ctx, "brief", oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: time.Second}))
	b.crash()
	err := b.LoadOnceIDs(ctx, "t")
	if ids := b.Metrics().OnceIDs; err != nil || ids != 1 {
		t.Errorf("the call returns %v, and has loaded %d ids", err, ids)
	}
	b.send("a", true)
	wantRefusal(t, b.LoadOnceIDs(ctx, "unknown"), oncelog.ErrUnknownPartition)
	wantRefusal(t, b.LoadOnceIDs(ctx, "brief"), oncelog.ErrInvalidConfig)
	wantRefusal(t, b.LoadOnceIDs(ctx, "__consumer_offsets"), oncelog.ErrInternalTopic)
	wantRefusal(t, b.LoadOnceIDs(ended(), "t"), context.Canceled)
	check(b.Close(ctx))
	wantRefusal(t, b.LoadOnceIDs(ctx, "t"), oncelog.ErrClosed)

	s := must(oncelog.Open("data", oncelog.Options{FS: b.mem, ReadOnly: true}))
	wantRefusal(t, s.LoadOnceIDs(ctx, "t"), oncelog.ErrReadOnly)
	check(s.Close(ctx))
}

// The only caller leaves, and the bucket fails for an hour in the middle of a window that exceeds the cache.
func TestSendOnce_LoadsOnceWithoutCaller(t *testing.T) {
	sample.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const ids, size = 240, 100 << 10
		remote := membucket.New()
		b := newOnceBed(t,
			oncelog.Options{OnceWindow: 24 * time.Hour, Tier: oncelog.TierOptions{Bucket: remote, CacheBytes: 8 << 20, RestorePointInterval: -1}},
			oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, SegmentBytes: 2 << 20, Tiered: true, LocalRetentionBytes: 1 << 20})
		for n := range ids {
			_, _, err := b.producer.SendOnce(t.Context(), "t", strconv.Itoa(n), oncelog.Message{Value: make([]byte, size)})
			succeed(t, err)
		}
		succeed(t, errors.Join(b.SyncTier(t.Context()), b.SyncTier(t.Context())))
		b.crash()
		var downloaded atomic.Int64
		back := time.Now().Add(time.Hour)
		remote.SetFaults(func(r membucket.Request) membucket.Fault {
			if r.Op != membucket.OpGet {
				return membucket.Fault{}
			}
			if downloaded.Load() > ids*size/2 && time.Now().Before(back) {
				return membucket.Fault{Err: context.DeadlineExceeded}
			}
			downloaded.Add(r.Bytes)
			return membucket.Fault{}
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, _, err := b.producer.SendOnce(ctx, "t", "new", oncelog.Message{}); oncelog.ClassOf(err) != oncelog.ClassRetriable {
			t.Fatalf("SendOnce without the bucket returns %v", err)
		}
		time.Sleep(65 * time.Minute)
		if loaded, bytes := b.Metrics().OnceIDs, downloaded.Load(); loaded != ids || bytes > ids*size*5/4 {
			t.Errorf("%d ids are loaded with %d bytes, want %d with %d", loaded, bytes, ids, ids*size)
		}
		if r := must(sendAsync(t, b.producer, "7", true).Record(t.Context())); r.Offset != 7 || len(r.Value) != size {
			t.Errorf("the record from the bucket has the offset %d and %d bytes", r.Offset, len(r.Value))
		}
	})
}
