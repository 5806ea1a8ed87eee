package work

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestStart_Schedule checks the seconds at which a goroutine runs a task that is woken at seconds 12 and 13.
func TestStart_Schedule(t *testing.T) {
	pause := func(error) time.Duration { return 7 * time.Second }
	for name, c := range map[string]struct {
		task *Task
		want []int
	}{
		"interval":            {&Task{Interval: 10 * time.Second}, []int{10, 12, 13, 23}},
		"at once":             {&Task{Interval: 10 * time.Second, AtOnce: true}, []int{0, 10, 12, 13, 23}},
		"pause":               {&Task{Interval: time.Second, Pause: pause}, []int{1, 8, 12, 13, 20, 27}},
		"on wake":             {&Task{OnWake: true}, []int{12, 13}},
		"on wake, collecting": {&Task{OnWake: true, Interval: 3 * time.Second}, []int{15}},
		"on wake, with pause": {&Task{OnWake: true, Pause: pause}, []int{12, 19}},
		"served":              {&Task{Interval: time.Second, Served: true}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				var got []int
				ended := false
				c.task.Run = Infallible(func(context.Context) { got = append(got, int(time.Since(began).Seconds())) })
				c.task.End = func() { ended = true }
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				var group sync.WaitGroup
				Owner{Now: time.Now}.Own(c.task).Start(ctx, &group)
				time.AfterFunc(12*time.Second, c.task.Wake)
				time.AfterFunc(13*time.Second, c.task.Wake)
				group.Wait()
				if !slices.Equal(got, c.want) || ended == c.task.Served {
					t.Errorf("it ran at %v, want %v; End was called: %t", got, c.want, ended)
				}
			})
		})
	}
}

func TestTasksRunDue_Selection(t *testing.T) {
	now := time.Unix(1000, 0)
	ran := ""
	named := func(name string, task *Task) *Task {
		task.Run = Infallible(func(context.Context) { ran += name })
		return task
	}
	timed := named("t", &Task{Interval: time.Minute, OnlyIfDue: true})
	woken := named("w", &Task{OnWake: true, OnlyIfDue: true})
	list := Owner{Now: func() time.Time { return now }}.Own(named("a", &Task{Interval: time.Hour}), timed, woken, named("s", &Task{Served: true}))
	for _, step := range []struct {
		name   string
		before func()
		want   string
	}{
		{"at first", func() {}, "as"},
		{"before the interval", func() { now = now.Add(59 * time.Second) }, "as"},
		{"after the interval", func() { now = now.Add(time.Second) }, "ats"},
		{"again", func() {}, "as"},
		{"after Wake", func() { timed.Wake(); woken.Wake() }, "atws"},
		{"again", func() {}, "as"},
		{"after the clock was set back", func() { now = now.Add(-time.Hour) }, "ats"},
		{"after Stop", func() { woken.Wake(); list.Stop() }, "s"},
	} {
		ran = ""
		step.before()
		list.RunDue(t.Context())
		if ran != step.want {
			t.Errorf("%s: ran %q, want %q", step.name, ran, step.want)
		}
	}
}

func TestTasksRunDue_DuringARun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, onlyIfDue := range []bool{false, true} {
			runs := 0
			slow := &Task{Interval: time.Hour, AtOnce: true, OnlyIfDue: onlyIfDue, Run: Infallible(func(context.Context) {
				runs++
				time.Sleep(time.Minute)
			})}
			list := Owner{Now: time.Now}.Own(slow)
			background, stop := context.WithCancel(t.Context())
			var group sync.WaitGroup
			list.Start(background, &group)
			synctest.Wait()

			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			list.RunDue(ctx)
			cancel()
			want := time.Second
			if onlyIfDue { // It is left to its goroutine.
				want = 0
			}
			if took := time.Since(began); took != want || runs != 1 {
				t.Errorf("OnlyIfDue %t: RunDue took %v, want %v, and there were %d runs", onlyIfDue, took, want, runs)
			}
			stop()
			list.Stop()
			if took := time.Since(began); took != time.Minute {
				t.Errorf("Stop returned after %v, want at the end of the run", took)
			}
			group.Wait()
		}
	})
}

func TestTask_ReportsChangesOnly(t *testing.T) {
	errDisk, errClosed := errors.New("disk"), errors.New("closed")
	now := time.Unix(1000, 0)
	var result error
	var reports []string
	task := &Task{Name: "trim", Run: func(context.Context) error { return result }}
	list := Owner{
		Now:    func() time.Time { return now },
		IsEnd:  func(err error) bool { return err == errClosed },
		Report: func(name string, err error) { reports = append(reports, fmt.Sprint(name, ": ", err)) },
	}.Own(task)
	run := func(results ...error) {
		for _, result = range results {
			now = now.Add(time.Second)
			list.RunDue(t.Context())
		}
	}

	run(nil, errClosed, errDisk, errDisk, errClosed)
	if since, err := task.Failure(); !errors.Is(err, errDisk) || since.Unix() != 1003 {
		t.Errorf("Failure returns %v since %d, want the error of the disk since 1003", err, since.Unix())
	}
	run(nil, nil)
	if _, err := task.Failure(); err != nil {
		t.Errorf("Failure returns %v after a success", err)
	}
	if want := []string{"trim: disk", "trim: <nil>"}; !slices.Equal(reports, want) {
		t.Errorf("reported %q, want %q", reports, want)
	}
}
