package wait

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestWithGrace_End(t *testing.T) {
	const ms, never = time.Millisecond, time.Hour
	for name, c := range map[string]struct {
		deadline, cancelled, want time.Duration
		err                       error
	}{
		"cancelled before":    {never, 0, 500 * ms, context.Canceled},
		"cancelled meanwhile": {never, 3000 * ms, 3500 * ms, context.Canceled},
		"deadline passed":     {-never, never, 500 * ms, context.DeadlineExceeded},
		"deadline near":       {ms, never, 500 * ms, context.DeadlineExceeded},
		"deadline far":        {3000 * ms, never, 3000 * ms, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
			defer cancel()
			defer time.AfterFunc(c.cancelled, cancel).Stop()
			synctest.Wait()
			outer, release := WithGrace(ctx)
			defer release()
			time.Sleep(100 * ms)
			nested, release := WithGrace(outer)
			defer release()
			<-nested.Done()
			if took := time.Since(began); took != c.want || nested.Err() != c.err {
				t.Errorf("%s: it ends after %v with %v", name, took, nested.Err())
			}
		})
	}
}
