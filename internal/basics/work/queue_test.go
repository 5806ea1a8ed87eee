package work

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var errTemporary = errors.New("no space")

func newQueue(delay time.Duration) *Queue {
	return NewQueue(delay, func(err error) bool { return err == errTemporary })
}

func TestRunDue_OrderAndRepeats(t *testing.T) {
	q, ran := newQueue(0), ""
	job := func(name string, results ...error) *Job {
		return q.NewJob(func() (err error) {
			ran, err, results = ran+name, results[0], results[1:]
			return err
		})
	}
	a, b, c := job("a", errTemporary, errTemporary, nil), job("b", nil), job("c", errors.New("final"))
	for _, j := range []*Job{b, a, b, nil, c} {
		j.Schedule()
	}
	for range 4 {
		q.RunDue()
		ran += "."
	}
	if want := "bac.a.a.."; ran != want {
		t.Errorf("ran %s, want %s", ran, want)
	}
}

func TestRunDue_ScheduledWhileRunning(t *testing.T) {
	q, runs := newQueue(0), 0
	var j *Job
	j = q.NewJob(func() error { runs++; j.Schedule(); return errTemporary })
	j.Schedule()
	if allocations := testing.AllocsPerRun(9, q.RunDue); allocations > 0 || runs != 10 || !j.IsDue() {
		t.Errorf("10 calls made %d runs with %v allocations each, and IsDue is %t", runs, allocations, j.IsDue())
	}
}

// TestServe_RepeatsUntilSuccess lets the job fail first on another goroutine than that of Serve.
func TestServe_RepeatsUntilSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(time.Millisecond)
		go q.Serve(t.Context())
		var runs atomic.Int32
		q.NewJob(func() error {
			if time.Sleep(2 * time.Millisecond); runs.Add(1) < 5 {
				return errTemporary
			}
			return nil
		}).Schedule()
		q.RunDue()
		if time.Sleep(retryInterval * 5 / 2); runs.Load() != 3 {
			t.Errorf("the job ran %d times, want once and then once in each of two intervals", runs.Load())
		}
		if time.Sleep(time.Minute); runs.Load() != 5 {
			t.Errorf("the job ran %d times, want 5", runs.Load())
		}
	})
}

func TestServe_Delay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, ran := newQueue(time.Second), make(chan time.Time)
		go q.Serve(t.Context())
		j := q.NewJob(func() error { ran <- time.Now(); return nil })
		for _, want := range []time.Duration{time.Second, 0, time.Second} {
			began := time.Now()
			if j.Schedule(); want == 0 {
				q.Hurry()
			}
			if got := (<-ran).Sub(began); got != want {
				t.Errorf("the job ran after %v, want %v", got, want)
			}
		}
	})
}

// TestServe_SlowJob deadlocks its bubble unless the second goroutine takes the second job.
func TestServe_SlowJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, done := newQueue(0), make(chan struct{})
		q.NewJob(func() error { <-done; return nil }).Schedule()
		q.NewJob(func() error { close(done); return nil }).Schedule()
		go q.Serve(t.Context())
		go q.Serve(t.Context())
		<-done
	})
}
