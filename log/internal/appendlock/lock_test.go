package appendlock

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

var errGaveUp = errors.New("gave up")

// call is an append, which uses the lock as package log does.
type call struct {
	try     bool
	holds   Holder // None: a buffered append
	isSmall bool
	write   func() // the I/O of a holder, or the work of a buffered append; may be nil

	ticket   Ticket
	waiter   wait.Waiter
	attempts atomic.Int64
}

func (c *call) run(ctx context.Context, l *Lock) error {
	if err := c.attempt(l); err != wait.ErrBlocked {
		return err
	}
	if c.waiter.Ready == nil {
		c.waiter.Ready = make(chan struct{}, 1)
	}
	l.Join(&c.ticket, c.try)
	defer l.Leave(&c.ticket)
	return c.waiter.Until(ctx, func() error { return c.attempt(l) }, c.ticket.Signal())
}

func (c *call) attempt(l *Lock) error {
	c.attempts.Add(1)
	l.Lock()
	defer l.Unlock()
	switch l.EnterLocked(&c.ticket, c.try) {
	case GiveUp:
		return errGaveUp
	case Wait, WaitBriefly:
		return wait.ErrBlocked
	}
	write := c.write
	if write == nil {
		write = func() {}
	}
	if c.holds == None {
		write()
		return nil
	}
	if l.MustYieldLocked(c.isSmall) {
		return wait.ErrBlocked
	}
	l.HoldLocked(c.holds)
	l.UnlockAndWrite(write)
	l.Lock()
	l.ReleaseLocked(c.holds)
	return nil
}

// hold makes h the holder, and returns the function that releases it.
func hold(l *Lock, h Holder) (release func()) {
	l.Lock()
	defer l.Unlock()
	l.HoldLocked(h)
	return func() {
		l.Lock()
		defer l.Unlock()
		l.ReleaseLocked(h)
	}
}

// start runs do on a goroutine of a bubble. The result returns what do has done so far.
func start(do func() error) (state func() string) {
	done := make(chan error, 1)
	go func() { done <- do() }()
	synctest.Wait()
	last := "waits"
	return func() string {
		synctest.Wait()
		select {
		case err := <-done:
			last = map[error]string{nil: "enters", errGaveUp: "gives up", context.Canceled: "is cancelled"}[err]
		default:
		}
		return last
	}
}

// callers has the columns of the first table in the package comment.
var callers = [...]func(context.Context, *Lock) error{
	func(ctx context.Context, l *Lock) error { return new(call).run(ctx, l) },
	func(ctx context.Context, l *Lock) error { return (&call{try: true}).run(ctx, l) },
	func(ctx context.Context, l *Lock) error {
		err := l.LockWhenFree(ctx)
		if err == nil {
			l.Unlock()
		}
		return err
	},
	func(_ context.Context, l *Lock) error {
		l.LockAfterBriefIO()
		defer l.Unlock()
		return nil
	},
}

// TestLock_WhoWaits checks each cell of the table, and each way in which a wait can end.
func TestLock_WhoWaits(t *testing.T) {
	table := map[Holder][len(callers)]string{
		None:   {"enters", "enters", "enters", "enters"},
		Write:  {"waits", "waits", "waits", "waits"},
		Roll:   {"waits", "waits", "waits", "waits"},
		Sync:   {"waits", "gives up", "waits", "enters"},
		Freeze: {"waits", "gives up", "waits", "enters"},
	}
	for holder, row := range table {
		for column, want := range row {
			for _, end := range []string{"release", "close", "cancel"} {
				t.Run(fmt.Sprintf("holder=%d/caller=%d/%s", holder, column, end), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { checkCell(t, holder, caller(column), want, end) })
				})
			}
		}
	}
}

func checkCell(t *testing.T, holder Holder, c caller, want, end string) {
	var l Lock
	release := hold(&l, holder)
	defer release()
	if l.IsFrozen() != (holder == Freeze) {
		t.Errorf("IsFrozen is %t", l.IsFrozen())
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	first := start(func() error { return callers[c](ctx, &l) })
	second := start(func() error { return callers[c](ctx, &l) })
	if first() != want || second() != want {
		t.Fatalf("the first caller %s and the second %s, want: %s", first(), second(), want)
	}
	if want != "waits" {
		return
	}
	want = "enters"
	switch end {
	case "release":
		release()
	case "close":
		l.Lock()
		l.CloseLocked()
		l.Unlock()
	case "cancel":
		if c == observer {
			return
		}
		want = "is cancelled"
		l.Lock() // as during the flush of a truncation
		defer l.Unlock()
		cancel()
	}
	if first() != want || second() != want || !l.queue.isEmpty() {
		t.Errorf("at the end, the first caller %s and the second %s, want: %s", first(), second(), want)
	}
}

// TestLock_WhoOvertakes has a caller in the queue that was woken, but does not run yet.
func TestLock_WhoOvertakes(t *testing.T) {
	const always = 3 * OvertakesMax
	for name, c := range map[string]struct {
		holds   Holder
		isSmall bool
		want    int
	}{
		"buffered":    {None, false, always},
		"small write": {Write, true, OvertakesMax},
		"large write": {Write, false, 0},
		"sync":        {Sync, false, 0},
	} {
		var l Lock
		var slow Ticket
		l.Join(&slow, false)
		overtakes := func() (n int) {
			for n < always && (&call{holds: c.holds, isSmall: c.isSmall}).attempt(&l) == nil {
				n++
			}
			return n
		}
		if got := overtakes(); got != c.want {
			t.Errorf("%s: it overtakes %d times, want %d", name, got, c.want)
		}
		l.Leave(&slow)
		if got := overtakes(); got != always {
			t.Errorf("%s: it enters only %d times although no caller waits", name, got)
		}
	}
}

func TestLock_TurnsFollowTheArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Lock
		release := hold(&l, Freeze)
		var order []int
		var calls []*call
		leaving, cancel := context.WithCancel(t.Context())
		for i := range 8 {
			ctx := t.Context()
			if i == 0 || i == 4 || i == 7 {
				ctx = leaving
			}
			c := &call{holds: Write, write: func() {
				order = append(order, i)
				time.Sleep(time.Second)
			}}
			calls = append(calls, c)
			start(func() error { return c.run(ctx, &l) })
		}
		cancel()
		synctest.Wait()
		release()
		synctest.Sleep(time.Minute)
		if want := []int{1, 2, 3, 5, 6}; !slices.Equal(order, want) {
			t.Errorf("the appends entered in the order %v, want %v", order, want)
		}
		if n := calls[6].attempts.Load(); n != 3 {
			t.Errorf("the last append has made %d attempts, want two before it slept and one at its turn", n)
		}
	})
}

// An append that leaves the queue to wait for memory does not wait for its turn a second time.
func TestLock_TurnIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Lock
		release := hold(&l, Write)
		c := &call{holds: Sync}
		l.Join(&c.ticket, false)
		if err := c.attempt(&l); err != wait.ErrBlocked {
			t.Fatalf("the attempt returned %v", err)
		}
		l.Leave(&c.ticket)

		l.Join(new(Ticket), false)
		state := start(func() error { return c.run(t.Context(), &l) })
		release()
		if state() != "enters" {
			t.Errorf("the append %s", state())
		}
	})
}

func TestLock_TryGivesUpInTheQueue(t *testing.T) {
	for _, next := range []Holder{Sync, Freeze} {
		synctest.Test(t, func(t *testing.T) {
			var l Lock
			l.Join(new(Ticket), false)
			state := start(func() error { return (&call{try: true, holds: Write}).run(t.Context(), &l) })
			if state() != "waits" {
				t.Fatalf("before its turn, the append %s", state())
			}
			hold(&l, next)
			if state() != "gives up" {
				t.Errorf("holder %d: the append %s", next, state())
			}
		})
	}
}

func TestRelease_OfAnotherHolder(t *testing.T) {
	var l Lock
	hold(&l, Write)
	l.Lock()
	defer l.Unlock()
	l.ReleaseLocked(Freeze)
	if l.HolderLocked() != Write {
		t.Error("a thaw without a freeze has let appends in during a write")
	}
}

func TestClose_WaitsForAWrite(t *testing.T) {
	var l Lock
	var wrote atomic.Bool
	began := make(chan struct{})
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() {
		_ = (&call{holds: Write, write: func() {
			close(began)
			for l.TryLock() { // until the closer has the mutex
				l.Unlock()
				runtime.Gosched()
			}
			for range 100 {
				runtime.Gosched()
			}
			wrote.Store(true)
		}}).attempt(&l)
	})
	<-began
	l.Lock()
	l.CloseLocked()
	if !wrote.Load() {
		t.Error("CloseLocked has returned during the write")
	}
	for !wrote.Load() {
		runtime.Gosched()
	}
	l.Unlock()
}

func TestLock_AllocatesNothing(t *testing.T) {
	var l Lock
	allocations := testing.AllocsPerRun(100, func() {
		var first, second Ticket
		l.Join(&first, false)
		l.Join(&second, true)
		l.LockAfterBriefIO()
		if l.EnterLocked(&first, false) != Enter || l.MustYieldLocked(false) {
			t.Error("the first caller does not have its turn")
		}
		l.HoldLocked(Write)
		l.UnlockAndWrite(func() {})
		l.Lock()
		l.ReleaseLocked(Write)
		l.Unlock()
		l.Leave(&first)
		l.Leave(&second)
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}

// TestLock_Concurrent runs all kinds of callers at once. A lost wake-up is a deadlock of the bubble, and a second
// caller inside is also a data race.
func TestLock_Concurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Lock
		inside := 0
		write := func() {
			inside++
			runtime.Gosched()
			if inside != 1 {
				t.Errorf("%d callers are inside", inside)
			}
			inside--
		}
		var group sync.WaitGroup
		for seed := range uint64(8) {
			r := rand.New(rand.NewPCG(seed, 0))
			group.Go(func() {
				for range 1000 {
					randomCall(t.Context(), r, &l, write)
				}
			})
		}
		group.Wait()
		if !l.queue.isEmpty() || l.queue.eager != 0 {
			t.Error("a caller has stayed in the queue")
		}
	})
}

func randomCall(ctx context.Context, r *rand.Rand, l *Lock, write func()) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if r.IntN(8) == 0 {
		go cancel()
	}
	switch r.IntN(10) {
	case 0:
		_ = callers[observer](ctx, l)
	case 1:
		if l.LockWhenFree(ctx) != nil {
			return
		}
		l.HoldLocked(Freeze)
		l.Unlock()
		write()
		l.Lock()
		l.ReleaseLocked(Freeze)
		l.Unlock()
	default:
		c := call{try: r.IntN(5) == 0, holds: Holder(r.IntN(int(Freeze))), isSmall: r.IntN(2) == 0, write: write}
		_ = c.run(ctx, l) // It may give up.
	}
}
