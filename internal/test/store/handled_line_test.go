package store

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// countingContext counts the calls of Done, and so how often the calls that get it go to sleep.
type countingContext struct {
	context.Context
	sleeps *atomic.Int64
}

func (c countingContext) Done() <-chan struct{} {
	c.sleeps.Add(1)
	return c.Context.Done()
}

// handledCall is a call of Ack.WaitHandled for the group "g".
type handledCall struct {
	offset int
	cancel func()
	result chan error
}

// lineBed has records in the first partition of "t", and the calls that should still wait for them.
type lineBed struct {
	pipelineBed
	acks    []oncelog.Ack
	waiting []handledCall
	sleeps  atomic.Int64
}

func newLineBed(b pipelineBed, records int) *lineBed {
	l := &lineBed{pipelineBed: b}
	p := newProducer(b.t, b.Store, oncelog.ProducerOptions{Linger: time.Second})
	for range records {
		l.acks = append(l.acks, must(p.SendTo(b.t.Context(), partition(0), message("", "v"))))
	}
	must(l.acks[records-1].Wait(b.t.Context()))
	return l
}

func (l *lineBed) call(offset int) {
	ctx, cancel := context.WithCancel(l.t.Context())
	c := handledCall{offset, cancel, make(chan error, 1)}
	go func() { c.result <- l.acks[offset].WaitHandled(countingContext{ctx, &l.sleeps}, "g") }()
	l.waiting = append(l.waiting, c)
	synctest.Wait()
}

func (l *lineBed) commit(offset int) {
	check(l.Groups().Commit(l.t.Context(), "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), int64(offset))}, oncelog.CommitOptions{}))
}

// wantEnded checks that exactly the selected calls have ended, and with which error.
func (l *lineBed) wantEnded(want error, selects func(handledCall) bool) {
	l.t.Helper()
	synctest.Wait()
	l.waiting = slices.DeleteFunc(l.waiting, func(c handledCall) bool {
		hasEnded := len(c.result) > 0
		if hasEnded != selects(c) {
			l.t.Fatalf("the call for offset %d has ended: %t, want %t", c.offset, hasEnded, !hasEnded)
		}
		if hasEnded {
			wantIs(l.t, <-c.result, want)
		}
		return hasEnded
	})
}

func below(offset int) func(handledCall) bool {
	return func(c handledCall) bool { return c.offset < offset }
}

// TestAck_WaitHandledAmongThousands compares thousands of calls with a naive model, while calls come and give up, and the
// group's offset moves in both directions. At last, an error concerns all that are left.
func TestAck_WaitHandledAmongThousands(t *testing.T) {
	sample.Slow(t)
	const records = 4000
	for want, end := range map[error]func(*lineBed){
		nil:                         func(l *lineBed) { l.commit(records) },
		oncelog.ErrUnknownPartition: func(l *lineBed) { check(l.DeleteTopic(l.t.Context(), "t")) },
		oncelog.ErrClosed:           func(l *lineBed) { check(l.Close(l.t.Context())) },
	} {
		withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
			l := newLineBed(b, records)
			random := rand.New(rand.NewPCG(1, 2))
			for range records {
				l.call(random.IntN(records))
			}
			committed := 0
			for range 1000 {
				switch random.IntN(5) {
				case 0, 1:
					committed = max(0, committed+random.IntN(50)-20)
					l.commit(committed)
				case 2:
					l.call(max(0, committed+random.IntN(20)-5))
				case 3:
					first := slices.MinFunc(l.waiting, func(a, b handledCall) int { return a.offset - b.offset })
					first.cancel()
					l.wantEnded(context.Canceled, func(c handledCall) bool { return c.result == first.result })
				case 4:
					some := l.waiting[random.IntN(len(l.waiting))]
					some.cancel()
					l.wantEnded(context.Canceled, func(c handledCall) bool { return c.result == some.result })
				}
				l.wantEnded(nil, below(committed))
			}
			if len(l.waiting) < 1000 {
				t.Fatalf("only %d calls are left", len(l.waiting))
			}
			end(l)
			l.wantEnded(want, below(records))
		})
	}
}

// TestAck_WaitHandledWakesFew: a call sleeps a few times, however many others wait, and in whichever order they have come.
func TestAck_WaitHandledWakesFew(t *testing.T) {
	const records = 1000
	for name, offsetOf := range map[string]func(int) int{
		"ascending":  func(n int) int { return n },
		"descending": func(n int) int { return records - 1 - n },
	} {
		withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
			l := newLineBed(b, records)
			for n := range records {
				l.call(offsetOf(n))
			}
			for offset := 10; offset <= records; offset += 10 {
				l.commit(offset)
				l.wantEnded(nil, below(offset))
			}
			if n := l.sleeps.Load(); n < records || n > 6*records {
				t.Errorf("%s: %d calls have slept %d times", name, records, n)
			}
		})
	}
}

func TestAck_WaitHandledNamesGroupWithoutOffsets(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 2, nil, func(t *testing.T, b pipelineBed) {
		l := newLineBed(b, 2)
		wantHint := func(when string, want bool) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			err := l.acks[1].WaitHandled(ctx, "g")
			if !errors.Is(err, context.DeadlineExceeded) || strings.Contains(err.Error(), "has no offsets") != want {
				t.Errorf("%s, the error is: %v", when, err)
			}
		}
		wantHint("without any group", true)
		l.call(0)
		check(b.Groups().Commit(t.Context(), "other", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 2)}, oncelog.CommitOptions{}))
		wantHint("behind another call", true)
		time.AfterFunc(time.Millisecond, func() { l.commit(0) })
		wantHint("after a commit during the call", false)
		check(b.Groups().Commit(t.Context(), "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(1), 0)}, oncelog.CommitOptions{}))
		must(b.Groups().DeleteOffsets(t.Context(), "g", []oncelog.TopicPartition{partition(0)}))
		wantHint("with an offset in another partition", false)
		check(b.Groups().Delete(t.Context(), "g"))
		l.waiting[0].cancel()
		err := <-l.waiting[0].result
		wantIs(t, err, context.Canceled)
		wantMentions(t, err, `group "g"`, "has no offsets")
	})
}

// TestAck_WaitHandledAcrossReopen: the calls whose records Reopen has lost end, although they are behind calls that go on waiting.
func TestAck_WaitHandledAcrossReopen(t *testing.T) {
	const segment = "data/t-0/00000000000000000000.log"
	mem := oncelog.NewMemFS()
	disk := faultfs.New(mem, faultfs.Plan{})
	withPipelineBed(t, oncelog.Options{FS: disk, Direct: true, Durability: oncelog.DurabilityOS}, 1, nil, func(t *testing.T, b pipelineBed) {
		l := newLineBed(b, 3)
		check(b.Sync(t.Context()))
		f := must(mem.OpenFile(segment, os.O_RDWR, 0))
		first := make([]byte, batch.HeaderSize)
		must(f.ReadAt(first, 0))
		kept := int64(batch.Batch(first).Header().Size)
		l.acks = append(l.acks, newLineBed(b, 3).acks...)
		for offset := range l.acks {
			l.call(offset)
		}
		disk.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Sync}, Match: func(op faultfs.Op) bool { return op.Name == segment }}}})
		wantIs(t, b.Sync(t.Context()), oncelog.ErrLatched)
		must(f.WriteAt(make([]byte, must(f.Size())-kept), kept)) // The kernel has dropped the pages.
		check(f.Close())
		check(b.Reopen(t.Context(), partition(0)))
		l.wantEnded(oncelog.ErrTruncated, func(c handledCall) bool { return c.offset >= 3 })

		l.acks = append(l.acks[:3], newLineBed(b, 1).acks...)
		l.call(3)
		for offset := 1; offset <= 4; offset++ {
			l.commit(offset)
			l.wantEnded(nil, below(offset))
		}
	})
}
