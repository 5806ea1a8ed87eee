//go:build invariants

package journal

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/vfs"
)

// queueBreaks has calls whose assertion fails under the lock of the queue, by a part of its text.
var queueBreaks = map[string]func(*Journal, *Handle){
	"done moves": func(j *Journal, h *Handle) {
		j.queue.put(h, &Frame{Kind: KindTruncation}, nil)
		j.queue.done = 100
		j.TryFlush()
	},
	"follows one": func(j *Journal, h *Handle) {
		h.next = 100
		j.queue.put(h, &Frame{Kind: KindBytes, Length: 100, Next: 1}, make([]byte, 100))
	},
}

// breakQueue returns the panic of such a call, after it has used the queue as a deferred function would.
func breakQueue(t *testing.T, rule string) (cause any) {
	w := newWorld(t, seeded(1), Options{FS: vfs.NewMem(), Dir: ".", Bytes: 1 << 20, Manual: true})
	w.start(1)
	defer w.journal.Stats()
	defer func() { cause = recover() }()
	queueBreaks[rule](w.journal, w.logs[0].handle)
	return nil
}

func TestAssertion_UnderQueueLockEndsTheProcess(t *testing.T) {
	const variable = "ONCELOG_TEST_BROKEN_RULE"
	if rule := os.Getenv(variable); rule != "" {
		breakQueue(t, rule)
		return
	}
	for rule := range queueBreaks {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		child := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), variable+"="+rule)
		output, err := child.CombinedOutput()
		isReported := strings.Contains(string(output), rule) && strings.Contains(string(output), "journal.breakQueue")
		if err == nil || ctx.Err() != nil || !isReported {
			t.Errorf("with the broken rule %q, the process ends with %v:\n%s", rule, err, output)
		}
	}
}

func TestAssertion_UnderQueueLockReachesTheSimulator(t *testing.T) {
	defer invariant.AllowRecover()()
	for rule := range queueBreaks {
		if got := fmt.Sprint(breakQueue(t, rule)); !strings.Contains(got, rule) {
			t.Errorf("the panic is %s, want %q", got, rule)
		}
	}
}
