package clusterchaos

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// judge ends a test with its ledger. A run that has passed also tests the checker.
func (r *run) judge(err error) {
	if err == nil {
		err = r.checkChecker()
	}
	var text strings.Builder
	fmt.Fprintf(&text, "\n== %s: seed %d, %v, %d terms\n", r.t.Name(), *seed, r.history.now().Round(time.Second), r.term)
	r.listFaults(&text)
	r.listWork(&text)
	if err == nil {
		fmt.Fprintf(&text, "Passed: nothing lost, doubled or torn; all calls linearizable; the nodes are equal.\n"+
			"The checker refused all %d falsifications of this history.\n", len(falsifications))
	} else {
		fmt.Fprintf(&text, "FAILED: %v\nLogs and directories are in %s\n", err, r.logs)
		r.t.Fail()
	}
	r.publish(text.String())
}

// publish prints a text, and adds it to the ledger of all tests.
func (r *run) publish(text string) {
	fmt.Fprint(r.t.Output(), text)
	f, err := os.OpenFile(filepath.Join(*dir, "ledger"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err == nil {
		_, err = f.WriteString(text)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		r.t.Error(err)
	}
}

func (r *run) listFaults(w io.Writer) {
	fmt.Fprintf(w, "%-48s %6s  %s\n", "fault", "times", "longest wait for a write")
	for _, f := range faults {
		if list := r.outages[f.name]; len(list) > 0 {
			fmt.Fprintf(w, "%-48s %6d  %.2f s\n", f.name, len(list), slices.Max(list).Seconds())
		}
	}
}

func (r *run) listWork(w io.Writer) {
	const transaction verb = "transaction over 8 partitions"
	counts := map[verb]map[outcome]int{transaction: {}}
	for _, o := range r.transactions {
		counts[transaction][o]++
	}
	for _, c := range r.calls {
		if counts[c.Verb] == nil {
			counts[c.Verb] = map[outcome]int{}
		}
		counts[c.Verb][c.Outcome]++
	}
	fmt.Fprintf(w, "\n%-30s %8s %9s %19s %8s\n", "call", done, conflict, "refused or aborted", unknown)
	for _, v := range []verb{verbAppend, verbAppendIf, verbEnd, verbCommit, verbFetch, transaction} {
		if n := counts[v]; n != nil {
			fmt.Fprintf(w, "%-30s %8d %9d %19d %8d\n", v, n[done], n[conflict], n[refused], n[unknown])
		}
	}
	fmt.Fprintf(w, "\n%d records were acknowledged", len(r.fed))
	if r.copiers > 0 {
		fmt.Fprintf(w, ", and copied in transactions by:%s (%d of them during the faults)", chain[r.copiers].suffix, r.copied)
	}
	fmt.Fprintln(w, ".")
}
