package upkeep

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

func (r *rig) expectState(want string) {
	r.t.Helper()
	if s := r.status(); s.State != want {
		r.t.Fatalf("%+v, want the state %s", s, want)
	}
}

func TestLook_Ratio(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{DirtyRatioMin: 0.4}, direct)
	for i := range 4 {
		r.write(plain, fmt.Sprint(i, "=1"))
	}
	r.expectState("clean")
	r.roll()
	r.expectState("due")
	r.Work(t.Context())
	for i, want := range []string{"ratio", "ratio", "due"} { // 1/5, 2/6, 3/7
		r.write(plain, fmt.Sprint(i, "=2"))
		r.roll()
		r.expectState(want)
		r.Work(t.Context())
	}
	r.expect(newest(r.committed, true))
	r.restart()
	if s := r.status(); s.State != "clean" || s.CleanTo != 7 || len(r.reported(oncelog.EventCompacted)) != 2 {
		t.Fatalf("%+v after %v", s, r.events)
	}
	if b, err := vfs.ReadFile(r.mem, "d/cleaner-offset-checkpoint", 100); string(b) != "0\n1\nt 0 7\n" {
		t.Fatalf("%q, %v", b, err)
	}
}

func TestLook_Lags(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{CompactionLagMin: 10 * time.Second, CompactionLagMax: 30 * time.Second, DirtyRatioMin: 1}, direct)
	r.write(plain, "a=1", "a=2")
	r.roll()
	r.now.Add(9_999)
	r.expectState("lag")
	if res := r.compact(); res.Rounds != 0 {
		t.Fatalf("%+v", res)
	}
	r.write(plain, "a=3")
	r.now.Add(1)
	r.expectState("ratio")
	r.now.Add(20_001)
	r.Work(t.Context())
	r.expect(r.committed[1:])
	r.now.Add(10_000) // the active segment is overdue too
	r.Work(t.Context())
	r.expect(r.committed[2:])
}

// Both lags count from the time of the file if a record is from a wrong clock.
func TestLook_LagsWithFutureTimestamp(t *testing.T) {
	const years = 10 * 365 * 24 * 3_600_000
	r := newRig(t, oncelog.TopicConfig{CompactionLagMin: 10 * time.Second, CompactionLagMax: 30 * time.Second, DirtyRatioMin: 1}, direct)
	r.mem.SetClock(r.options.Now)
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(r.now.Load()+years, []byte("a"), []byte("1"))
	raw, err := b.Finish()
	must(t, err)
	r.append(raw)
	r.write(plain, "a=2")
	r.roll()
	_, err = r.log().Checkpoint(t.Context())
	must(t, err)
	r.now.Add(9_999)
	r.expectState("lag")
	r.now.Add(1)
	r.expectState("ratio")
	r.now.Add(20_001)
	r.Work(t.Context())
	r.expect(r.committed)
}

func TestLook_Background(t *testing.T) {
	for _, disabled := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, oncelog.TopicConfig{}, func(r *rig) {
				direct(r)
				r.options.Compaction = oncelog.CompactionOptions{Disabled: disabled, Parallelism: 2}
			})
			r.write(plain, "a=1", "a=2")
			r.roll()
			time.Sleep(16 * time.Second)
			if m := r.Metrics(); disabled {
				r.expectState("disabled")
				r.expect(r.committed)
			} else if r.expect(r.committed[1:]); m.Compactions != 1 || m.CompactionFreedBytes == 0 || m.CompactionDirtyBytes != 0 {
				t.Fatalf("%+v", m)
			}
		})
	}
}

func TestCompact_BandwidthAndClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, oncelog.TopicConfig{}, func(r *rig) { direct(r); r.options.Compaction.BytesPerSecond = 10_000 })
		for i := range 40 {
			r.write(plain, fmt.Sprint(i%20, "=", strings.Repeat("x", 1000)))
		}
		res := r.compact()
		if want := time.Duration(res.BytesRead+res.BytesWritten) * time.Second / 10_000; (res.Took - want).Abs() > time.Millisecond {
			t.Fatalf("%+v, want it to take %v", res, want)
		}
		r.write(plain, "0=new")
		time.AfterFunc(time.Second, func() { _ = r.Close(context.Background()) })
		if _, err := r.Compact(t.Context(), tp, oncelog.CompactOptions{Active: true}); !errors.Is(err, oncelog.ErrClosed) {
			t.Fatal(err)
		}
		if r.restart(); len(r.reported(oncelog.EventCompactionFailed)) > 0 || len(files(t, r.mem, ".cleaned")) > 0 {
			t.Fatalf("%v; files:%s", r.events, describe(t, r.mem))
		}
	})
}

// lateDeadline is a context whose deadline passes only after its children have ended for another reason.
type lateDeadline struct {
	context.Context
	hasPassed atomic.Bool
}

func (c *lateDeadline) Err() error {
	if c.hasPassed.Load() {
		return context.DeadlineExceeded
	}
	return nil
}

// Close begins during each sync of a cleaning once.
func TestCompact_CloseBeforeDeadline(t *testing.T) {
	for chosen := int64(1); ; chosen++ {
		ctx := &lateDeadline{Context: context.Background()}
		var syncsLeft atomic.Int64
		r := newRig(t, oncelog.TopicConfig{}, func(r *rig) {
			r.options.FS = faultfs.New(r.mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
				if op.Kind == faultfs.Sync && syncsLeft.Add(-1) == 0 {
					go func() { _ = r.Close(context.Background()) }()
					time.Sleep(20 * time.Millisecond)
					ctx.hasPassed.Store(true)
				}
				return nil
			}})
		})
		r.write(plain, "a=1", "a=2")
		syncsLeft.Store(chosen)
		_, err := r.Compact(ctx, tp, oncelog.CompactOptions{Active: true})
		if syncsLeft.Swap(0) > 0 {
			must(t, err)
			return
		}
		if err != nil && !errors.Is(err, oncelog.ErrClosed) {
			t.Errorf("sync %d: %v", chosen, err)
		}
	}
}

// TestCompact_SmallWritesBesideFlushes: whichever way appends take to the device.
func TestCompact_SmallWritesBesideFlushes(t *testing.T) {
	for name, change := range map[string]func(*rig){"journal": func(*rig) {}, "direct": direct, "no appends": direct} {
		synctest.Test(t, func(t *testing.T) {
			var sizes []int
			r := newRig(t, oncelog.TopicConfig{}, func(r *rig) {
				change(r)
				r.options.Compaction.BytesPerSecond = 0
				r.options.FS = faultfs.New(r.mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
					if op.Kind == faultfs.Write && strings.HasSuffix(op.Name, ".log.cleaned") {
						sizes = append(sizes, int(op.Size))
					}
					return nil
				}})
			})
			r.write(plain, "a=1", "a="+strings.Repeat("x", 1<<20))
			_, err := r.Compact(t.Context(), tp, oncelog.CompactOptions{Active: true, Progress: func(_, _ int64) {
				if name != "no appends" {
					r.write(plain, "b=1")
					must(t, r.Sync(t.Context()))
				}
			}})
			if must(t, err); (slices.Max(sizes[1:]) <= 32<<10) == (name == "no appends") {
				t.Fatalf("%s: writes of %v bytes", name, sizes)
			}
		})
	}
}

func TestOpen_AnnouncesNoTopicThatWasCreatedWithACleaner(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{}, direct)
	r.restart()
	if e := r.reported(oncelog.EventCompactionBegins); len(e) != 0 {
		t.Fatalf("%v", e)
	}
}

func TestOpen_AnnouncesOnce(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{}, func(r *rig) { direct(r); r.options.Compaction.Disabled = true })
	r.write(plain, "a=1")
	r.options.Compaction.Disabled = false
	r.restart()
	r.restart()
	if e := r.reported(oncelog.EventCompactionBegins); len(e) != 1 || e[0].File != tp.Topic {
		t.Fatalf("%v", e)
	}
}

// TestOpen_AnnouncesAfterCompact: a cleaning on request does not say that all topics will be cleaned.
func TestOpen_AnnouncesAfterCompact(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{}, func(r *rig) { direct(r); r.options.Compaction.Disabled = true })
	r.write(plain, "a=1", "a=2")
	r.compact()
	r.options.Compaction.Disabled = false
	r.restart()
	r.restart()
	if e := r.reported(oncelog.EventCompactionBegins); len(e) != 1 {
		t.Fatalf("%v", e)
	}
}

// TestCompact_KafkasDirectory: its topics are not cleaned until their policy is known. Then the
// cleaner continues, and readers see the same table.
func TestCompact_KafkasDirectory(t *testing.T) {
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("../../../testdata/kafka-4.1.2/compact/data")))
	s, err := oncelog.Open(dir, oncelog.Options{Direct: true})
	must(t, err)
	defer s.Close(t.Context())
	table := func(topic string) (records []record) {
		reader, err := s.NewReader(oncelog.ReaderOptions{Topic: topic, Isolation: oncelog.ReadCommitted})
		must(t, err)
		defer reader.Close()
		for e, err := range reader.Records(t.Context()) {
			must(t, err)
			records = append(records, record{offset: e.Offset, time: e.Timestamp, key: string(e.Key), value: string(e.Value)})
		}
		return newest(records, false)
	}
	for _, topic := range []string{"kv", "kv-horizon-passed", "kv-codec", "kv-open"} {
		p, before := oncelog.TopicPartition{Topic: topic}, table(topic)
		status, _ := s.Compaction(p)
		if _, err := s.Compact(t.Context(), p, oncelog.CompactOptions{}); !errors.Is(err, oncelog.ErrNotCompacted) || status.State != "unknown" {
			t.Fatalf("%s: %v, %+v", topic, err, status)
		}
		must(t, s.ChangeTopic(t.Context(), topic, replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})))
		res, err := s.Compact(t.Context(), p, oncelog.CompactOptions{Active: true})
		if must(t, err); res.Rounds == 0 || len(before) == 0 || !slices.Equal(table(topic), before) {
			t.Fatalf("%s: %+v; the table is %v, was %v", topic, res, table(topic), before)
		}
		l, err := owner.Inside(s).Log(p)
		must(t, errors.Join(err, l.Check(t.Context())))
	}
}

func TestTopicConfig_Stored(t *testing.T) {
	want := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, TombstoneAge: time.Minute, CompactionLagMin: 1, CompactionLagMax: time.Hour,
		DirtyRatioMin: 0.1, Extra: "{\"oncelog.compaction\":{}}\nof the program"}
	r := newRig(t, want, direct)
	for range 2 {
		r.restart()
		if info, err := r.Topic(tp.Topic); err != nil || info.Config != want {
			t.Fatalf("%+v, %v; want %+v", info.Config, err, want)
		}
		want = oncelog.TopicConfig{Extra: want.Extra}
		must(t, r.ChangeTopic(t.Context(), tp.Topic, replace.With(want)))
	}
}

// TestPolicy_OfEarlierReleases: their brokers stored the configurations of the cleaner only as text.
func TestPolicy_OfEarlierReleases(t *testing.T) {
	const configs = `"configs":{"cleanup.policy":"compact","min.compaction.lag.ms":"60000"}}`
	for _, c := range []oncelog.TopicConfig{{Extra: "{" + configs}, {Settings: `{"oncelog":1,` + configs}} {
		r := newRig(t, c, direct)
		r.write(plain, "a=1", "a=2")
		r.roll()
		r.expectState("lag")
		must(t, owner.Inside(r.Store).Configure(t.Context(), oncelog.KafkaOptions{}))
		r.expectState("lag")
	}
}

func TestPolicy_DefaultsOfTheBroker(t *testing.T) {
	for settings, want := range map[string]string{
		``: "lag",
		`{"oncelog":1,"configs":{"cleanup.policy":"compact"}}`:                             "lag",
		`{"oncelog":1,"configs":{"cleanup.policy":"compact","min.compaction.lag.ms":"0"}}`: "due",
	} {
		r := newRig(t, oncelog.TopicConfig{Settings: settings}, direct)
		must(t, owner.Inside(r.Store).Configure(t.Context(), oncelog.KafkaOptions{Defaults: map[string]string{"min.compaction.lag.ms": "60000"}}))
		r.write(plain, "a=1")
		r.roll()
		r.expectState(want)
	}
}
