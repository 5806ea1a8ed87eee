package clusterchaos

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// openRecord creates the directory of the run among those of failed runs. The directory leaves that
// place only when the test has passed, so a run that panics or is killed is kept too.
func (r *run) openRecord() {
	parent, err := filepath.Abs(cmp.Or(*failures, *dir))
	if err == nil {
		r.logs = filepath.Join(parent, fmt.Sprintf("%s-%s-seed-%d", time.Now().Format("20060102-150405"), r.dirName(), *seed))
		err = errors.Join(os.MkdirAll(r.logs, 0o755), os.MkdirAll(*dir, 0o755))
	}
	if err == nil {
		r.events, err = os.Create(filepath.Join(r.logs, "events"))
	}
	if err == nil {
		r.history.file, err = os.Create(filepath.Join(r.logs, "calls"))
	}
	if err != nil {
		r.t.Fatal(err)
	}
	r.history.fail = r.fail
	r.t.Cleanup(r.closeRecord)
	r.note("seed %d; if the run fails, its history and logs stay in %s", *seed, r.logs)
}

func (r *run) dirName() string { return strings.ReplaceAll(r.t.Name(), "/", "-") }

func (r *run) closeRecord() {
	err := errors.Join(r.events.Close(), r.history.file.Close())
	if err == nil && r.finished && !r.t.Failed() { // after a panic the test does not count as failed yet
		passed := filepath.Join(*dir, r.dirName())
		err = errors.Join(os.RemoveAll(r.dir), os.RemoveAll(passed), os.Rename(r.logs, passed))
	}
	if err != nil {
		r.t.Error(err)
	}
}

// note logs an event, with the time of day for the nodes' logs, and that of the history.
func (r *run) note(format string, args ...any) {
	r.print(fmt.Sprintf("%s %7.2fs %s\n", time.Now().Format("15:04:05.000"), r.history.now().Seconds(), fmt.Sprintf(format, args...)))
}

// print writes a text to the output of the test and to the file of events.
func (r *run) print(text string) {
	fmt.Fprint(r.t.Output(), text)
	_, err := r.events.WriteString(text)
	r.must(err)
}

// saveEvidence writes what the checker gets in addition to the calls, before the checker runs.
func (r *run) saveEvidence() error {
	named := func(list []content) (all []map[string][]record) {
		for _, c := range list {
			one := map[string][]record{}
			for p, records := range c {
				one[fmt.Sprintf("%s/%d", p.topic, p.index)] = records
			}
			all = append(all, one)
		}
		return all
	}
	text, err := json.Marshal(map[string]any{
		"seed": *seed, "fed": r.fed, "transactions": r.transactions, "seen": named(r.seen), "final": named(r.final), "rights": r.rights, "attempts": r.attempts,
	})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.logs, "evidence.json"), text, 0o644)
}
