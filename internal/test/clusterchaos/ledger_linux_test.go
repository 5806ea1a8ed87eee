package clusterchaos

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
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
	text.WriteString(r.report)
	if err == nil {
		fmt.Fprintf(&text, "Passed: nothing lost, doubled or torn; all calls linearizable; the nodes are equal; no old right worked.\n"+
			"The checker refused all %d falsifications of this history.\n", len(falsifications))
	} else {
		fmt.Fprintf(&text, "FAILED: %v\nThe seed, the history, the logs and the directories are in %s\n", err, r.logs)
		r.t.Fail()
	}
	r.publish(text.String())
}

// publish prints a text, and adds it to the ledger of all tests.
func (r *run) publish(text string) {
	r.print(text)
	r.finished = true
	f, err := os.OpenFile(filepath.Join(*dir, "ledger"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err == nil {
		_, err = f.WriteString(text)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		r.t.Error(err)
	}
}

// tally counts how often a fault was played.
type tally struct {
	name    string
	times   int
	outage  time.Duration // the longest
	skipped string        // why it cannot be played
}

func (r *run) tallyOf(name string) *tally {
	for _, t := range r.played {
		if t.name == name {
			return t
		}
	}
	r.played = append(r.played, &tally{name: name})
	return r.played[len(r.played)-1]
}

func (r *run) listFaults(w io.Writer) {
	fmt.Fprintf(w, "%-60s %6s  %s\n", "fault", "times", "longest wait for a write")
	for _, t := range r.played {
		if t.skipped != "" {
			fmt.Fprintf(w, "%-60s SKIPPED: %s\n", t.name, t.skipped)
		} else {
			fmt.Fprintf(w, "%-60s %6d  %.2f s\n", t.name, t.times, t.outage.Seconds())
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
	const useOfRight verb = "use of a password or an ACL"
	counts[useOfRight] = map[outcome]int{}
	for _, a := range r.attempts {
		counts[useOfRight][a.Outcome]++
	}
	fmt.Fprintf(w, "\n%-30s %8s %9s %19s %8s\n", "call", done, conflict, "refused or aborted", unknown)
	for _, v := range []verb{verbAppend, verbAppendIf, verbEnd, verbCommit, verbFetch, transaction, useOfRight} {
		if n := counts[v]; n != nil {
			fmt.Fprintf(w, "%-30s %8d %9d %19d %8d\n", v, n[done], n[conflict], n[refused], n[unknown])
		}
	}
	if len(r.fed) == 0 { // the run has ended early, and the number is unknown
		return
	}
	fmt.Fprintf(w, "\n%d records were acknowledged", len(r.fed))
	if r.copiers > 0 {
		fmt.Fprintf(w, ", and copied in transactions by:%s (%d of them during the faults)", chain[r.copiers].suffix, r.copied)
	}
	fmt.Fprintln(w, ".")
}
