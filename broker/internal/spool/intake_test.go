package spool

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
)

// queueUp starts uploads that lack so many bytes. Each sends that number when it has its turn.
func queueUp(t *testing.T, in *Intake, lacking ...int) chan int {
	served := make(chan int, len(lacking))
	for _, bytes := range lacking {
		go func() {
			turn := in.NewTurn()
			if err := turn.Begin(t.Context(), bytes); err != nil {
				t.Error(err)
				return
			}
			served <- bytes
			turn.End()
		}()
		synctest.Wait()
	}
	return served
}

func TestIntake_NearestToItsEndFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := NewIntake(100)
		first := in.NewTurn()
		if !first.TryBegin() || in.NewTurn().TryBegin() {
			t.Fatal("the first upload has no turn, or the second has one too")
		}
		served := queueUp(t, in, 30, 10, 20)
		in.NewTurn().End()
		synctest.Wait()
		if len(served) > 0 {
			t.Fatal("two uploads write at once")
		}
		first.End()
		if got := []int{<-served, <-served, <-served}; !slices.Equal(got, []int{10, 20, 30}) {
			t.Errorf("the order is %v", got)
		}
	})
}

func TestIntake_SmallerUploadsDoNotStopTheOldest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := NewIntake(100)
		in.AddBacklog(101)
		const large = 1000
		sizes := append([]int{large}, slices.Repeat([]int{10}, 3*oldestEvery)...)
		served := queueUp(t, in, sizes...)
		in.AddBacklog(-101)
		var order []int
		for range sizes {
			order = append(order, <-served)
		}
		if turn := slices.Index(order, large); turn >= oldestEvery {
			t.Errorf("%d smaller uploads went before the oldest", turn)
		}
	})
}

func TestIntake_PausesForBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := NewIntake(100)
		in.AddBacklog(101)
		served := queueUp(t, in, 20)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := in.NewTurn().Begin(ctx, 10); !errors.Is(err, context.Canceled) || len(served) > 0 {
			t.Fatalf("during a backlog, %d uploads wrote, and a canceled one got %v", len(served), err)
		}
		in.AddBacklog(-1)
		<-served
	})
}
