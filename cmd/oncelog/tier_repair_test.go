package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/log/bucket"
)

func TestRepair_Tier(t *testing.T) {
	sample.Slow(t)
	dir, objects, ctx, tp := t.TempDir(), t.TempDir(), t.Context(), oncelog.TopicPartition{Topic: "history"}
	b, err := bucket.NewDir(nil, objects)
	noError(t, err)
	s, err := oncelog.Open(dir, oncelog.Options{Tier: oncelog.TierOptions{Bucket: b, Interval: time.Hour, RestorePointInterval: -1}})
	noError(t, err)
	defer s.Close(ctx)
	noError(t, s.CreateTopic(ctx, tp.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, SegmentBytes: 300, Tiered: true}))
	fillSegments(t, s, tp)
	noError(t, s.SyncTier(ctx))
	noError(t, s.Close(ctx))
	noError(t, os.Remove(filepath.Join(dir, "history-0", "00000000000000000001.log")))
	noError(t, os.RemoveAll(filepath.Join(dir, "__oncelog_tier-0")))
	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{"repair %s --apply", 1, "run it with --tier"},
		{"repair %s --tier-endpoint http://127.0.0.1:1", 2, "--tier-endpoint needs --tier"},
		{"repair %s --apply --tier " + bucketURL(t.TempDir()), 2, "not the current bucket of this store"},
		{"repair %s --tier-accept-incomplete", 2, "needs --tier"},
		{"repair %s --tier-accept-incomplete --tier " + bucketURL(t.TempDir()), 1, "--tier-accept-incomplete --apply' repairs it"},
		{"repair %s --tier " + bucketURL(objects), 1, "--tier " + bucketURL(objects) + " --apply' repairs it"},
		{"repair %s --apply --tier " + bucketURL(objects), 0, "the offsets 1 to 1 are downloaded from the bucket"},
		{"repair %s", 0, "sound"},
		{"verify %s --tier " + bucketURL(objects), 0, ""},
		{"consume %s --topic history --format <%%o>", 0, "<0><1><2><3>"},
	} {
		var out strings.Builder
		if code := run(strings.Fields(fmt.Sprintf(c.line, dir)), &out, &out); code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: exit status %d, want %d and %q:\n%s", c.line, code, c.code, c.want, &out)
		}
	}
}

// A rebuilt manifest does not show that a topic is tiered, neither in the directory nor in later restore points.
func TestVerify_TierAfterALostManifest(t *testing.T) {
	sample.Slow(t)
	dir, objects, ctx, tp := t.TempDir(), t.TempDir(), t.Context(), oncelog.TopicPartition{Topic: "history"}
	b, err := bucket.NewDir(nil, objects)
	noError(t, err)
	o := oncelog.Options{Manual: true, Tier: oncelog.TierOptions{Bucket: b, RestorePointInterval: -1}}
	s, err := oncelog.Open(dir, o)
	noError(t, err)
	defer s.Close(ctx)
	noError(t, s.CreateTopic(ctx, tp.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, SegmentBytes: 300, Tiered: true, LocalRetentionBytes: 1}))
	fillSegments(t, s, tp)
	noError(t, s.SyncTier(ctx))
	noError(t, s.Close(ctx))
	noError(t, os.Remove(filepath.Join(dir, "oncelog.manifest")))
	work := func() {
		s, err := oncelog.Open(dir, o)
		noError(t, err)
		noError(t, errors.Join(s.SyncTier(ctx), s.Close(ctx)))
	}
	work()
	lost, err := filepath.Glob(filepath.Join(objects, "*", "segments", "*", "0", "00000000000000000000-*.log"))
	noError(t, err)
	noError(t, os.Remove(lost[0]))
	reports := func(code int, args ...string) {
		var out strings.Builder
		if got := run(args, &out, &out); got != code || !strings.Contains(out.String(), strings.TrimSuffix(filepath.Base(lost[0]), ".log")) {
			t.Errorf("%q: exit status %d, want %d and the lost object:\n%s", args, got, code, &out)
		}
	}
	reports(1, "verify", dir, "--tier", bucketURL(objects))
	o.Tier.RestorePointInterval = 0
	work()
	reports(1, "verify", "--tier", bucketURL(objects))
	reports(0, "restore", bucketURL(objects), t.TempDir())
}

// fillSegments appends four batches, each of which fills a segment of 300 bytes.
func fillSegments(t *testing.T, s *oncelog.Store, tp oncelog.TopicPartition) {
	for range 4 {
		var w batch.Builder
		w.Reset(nil, batch.Plain)
		w.Add(time.Now().UnixMilli(), nil, make([]byte, 200))
		raw, err := w.Finish()
		noError(t, err)
		_, err = s.Append(t.Context(), tp, raw, oncelog.AppendOptions{})
		noError(t, err)
	}
}

func bucketURL(path string) string {
	return "file:///" + strings.TrimPrefix(filepath.ToSlash(path), "/")
}

// A repair without the bucket succeeds, but nothing calls its result sound.
func TestRepair_Hole(t *testing.T) {
	dir, objects, ctx, tp := t.TempDir(), t.TempDir(), t.Context(), oncelog.TopicPartition{Topic: "history"}
	b, err := bucket.NewDir(nil, objects)
	noError(t, err)
	s, err := oncelog.Open(dir, oncelog.Options{Tier: oncelog.TierOptions{Bucket: b, Interval: time.Hour, RestorePointInterval: -1}})
	noError(t, err)
	defer s.Close(ctx)
	noError(t, s.CreateTopic(ctx, tp.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, SegmentBytes: 300, Tiered: true}))
	fillSegments(t, s, tp)
	noError(t, s.SyncTier(ctx))
	noError(t, s.Close(ctx))
	noError(t, os.Remove(filepath.Join(dir, "history-0", "00000000000000000001.log")))
	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{"repair %s --apply", 0, "once more with --tier"},
		{"repair %s --apply", 1, "only empty batches for the uploaded offsets 1 to 1"},
		{"verify %s", 1, "only empty batches for the uploaded offsets 1 to 1"},
		{"consume %s --topic history --format <%%o>", 2, "only the bucket has the offsets from 1 to 1"},
		{"consume %s --topic history --from 2 --format <%%o>", 0, "<2><3>"},
		{"backup %s " + filepath.Join(t.TempDir(), "copy"), 0, "lacks records of history-0 that only the bucket has, first at offset 1"},
		{"repair %s --apply --tier " + bucketURL(objects), 0, "the offsets 1 to 1 are downloaded from the bucket"},
		{"verify %s", 0, "sound"},
		{"consume %s --topic history --format <%%o>", 0, "<0><1><2><3>"},
	} {
		var out strings.Builder
		if code := run(strings.Fields(fmt.Sprintf(c.line, dir)), &out, &out); code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: exit status %d, want %d and %q:\n%s", c.line, code, c.code, c.want, &out)
		}
	}
}
