package costs

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A twin is a second process of this suite, whose product counts its statements. It repeats each operation on request.
// The other counts come from the ordinary build, because instrumented code is inlined and allocates differently.
type twin struct {
	program func() (string, error) // builds it at the first call

	cmd      *exec.Cmd // nil unless the process runs
	requests io.WriteCloser
	output   *bufio.Scanner
	isAsked  bool // an answer is due
}

// A request names the row to count, and the seeded bug to activate.
type request struct {
	Operation, Shape string
	Size             int
	Bug              string
}

// seeded is nil unless the build has the seeded bugs. Earlier releases lack these bugs, so only one file names them.
var seeded *seededBugs

type seededBugs struct {
	overlay  func(dir string) overlay
	activate func(bug string)
	active   string
}

const answerFormat = "counts: %d %d"

// newTwin returns a twin that runs until t ends.
func newTwin(t *testing.T) *twin {
	dir := t.TempDir()
	w := &twin{program: sync.OnceValues(func() (program string, err error) {
		err = catch(func() { program = buildInstrumented(dir) })
		return program, err
	})}
	t.Cleanup(func() {
		if err := w.stop(); err != nil {
			t.Errorf("the instrumented build: %v", err)
		}
	})
	return w
}

func (w *twin) start() {
	cmd := exec.Command(must(w.program()), "-test.run=^TestCosts$", "-costs.twin")
	cmd.Env = append(os.Environ(), "GODEBUG=asyncpreemptoff=1")
	w.requests = must(cmd.StdinPipe())
	w.output = bufio.NewScanner(must(cmd.StdoutPipe()))
	cmd.Stderr = cmd.Stdout
	check(cmd.Start())
	w.cmd = cmd
}

func (w *twin) stop() error {
	cmd := w.cmd
	if cmd == nil {
		return nil
	}
	w.cmd = nil
	return errors.Join(w.requests.Close(), cmd.Wait())
}

// ask makes the twin begin to count a row.
func (w *twin) ask(r row) {
	if w.isAsked { // The last row has failed in this process.
		w.answer(&counts{})
	}
	if w.cmd == nil {
		w.start()
	}
	asked := request{Operation: r.operation, Shape: r.shape, Size: r.size}
	if seeded != nil {
		asked.Bug = seeded.active
	}
	check(json.NewEncoder(w.requests).Encode(asked))
	w.isAsked = true
}

// answer waits for the row that was asked, and puts its statements and wakeups into c.
func (w *twin) answer(c *counts) {
	w.isAsked = false
	var printed strings.Builder
	for w.output.Scan() {
		if _, err := fmt.Sscanf(w.output.Text(), answerFormat, &c[statements], &c[wakeups]); err == nil {
			return
		}
		fmt.Fprintln(&printed, w.output.Text())
	}
	panic(fmt.Errorf("the instrumented build has ended: %v\n%s", w.stop(), &printed))
}

// serveAsTwin answers requests until its input ends.
func serveAsTwin(t *testing.T, sections []section) {
	requests := json.NewDecoder(os.Stdin)
	for requests.More() {
		var asked request
		check(requests.Decode(&asked))
		if seeded != nil {
			seeded.activate(asked.Bug)
		}
		s := sectionNamed(sections, asked.Operation)
		p := s.pairOf(asked.Shape)
		at := slices.IndexFunc(p[:], func(p sample) bool { return p.size == asked.Size })
		cost := cmp.Or(s.count(t, &p[at]), &counts{})
		fmt.Printf(answerFormat+"\n", cost[statements], cost[wakeups])
	}
}
