package work

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

func TestFinish_SharesTheTime(t *testing.T) {
	// needs returns a step that does not stay done unless it gets all of a time at once.
	needs := func(d time.Duration) Step {
		return Step{Name: d.String(), Do: func(ctx context.Context) bool { return wait.Sleep(ctx, d) == nil }}
	}
	// givesUp returns such a step that does not begin without that time.
	givesUp := func(d time.Duration) Step {
		return Step{Name: d.String(), Do: func(ctx context.Context) bool {
			deadline, _ := ctx.Deadline()
			return time.Until(deadline) > d && needs(d).Do(ctx)
		}}
	}
	for name, c := range map[string]struct {
		steps []Step
		left  []string
	}{
		"an endless step starves no other": {[]Step{needs(time.Hour), needs(time.Second), needs(time.Second)}, []string{"1h0m0s"}},
		"the last step gets all":           {[]Step{needs(0), needs(4 * time.Second)}, nil},
		"a long step gets a second turn":   {[]Step{givesUp(4 * time.Second), needs(0)}, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			left, _ := Finish(t.Context(), false, c.steps...)
			if took := time.Since(began); !slices.Equal(left, c.left) || took > finishMax {
				t.Errorf("%s: after %v, %q are left", name, took, left)
			}
		})
	}
}
