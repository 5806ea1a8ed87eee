package kernel

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// patience limits every wait for a child. Emulated machines are slow.
const patience = 3 * time.Minute

// operator starts one child after the other on a directory, and knows what the directory must have.
type operator struct {
	t *testing.T
	setup
	next     int          // the number of the next transaction
	required map[int]bool // the transactions that were acknowledged or seen

	child   *exec.Cmd // nil while none runs
	input   io.WriteCloser
	lines   chan string
	trouble []string // what the current child has logged, and its errors
	has     [partitions][]int
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newOperator must be called after the disk's cleanup was registered, so that the child ends first.
func newOperator(t *testing.T, s setup) *operator {
	o := &operator{t: t, setup: s, required: map[int]bool{}}
	t.Cleanup(o.kill)
	return o
}

// start starts a child, and returns the error of its startup.
func (o *operator) start() error {
	o.launch()
	return o.await(nil)
}

// startInVain starts and stops a child while its disk fails. A node may wait for the disk instead of starting.
func (o *operator) startInVain() {
	o.launch()
	o.t.Logf("the start on the failing disk returns: %v", o.await(o.noticed))
	o.t.Logf("its stop returns: %v", o.stop())
}

func (o *operator) launch() {
	text, err := json.Marshal(o.setup)
	check(o.t, err)
	self, err := os.Executable()
	check(o.t, err)
	child := exec.Command(self)
	child.Env = append(os.Environ(), childVariable+"="+string(text))
	child.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	o.input, err = child.StdinPipe()
	check(o.t, err)
	output, err := child.StdoutPipe()
	check(o.t, err)
	child.Stderr = child.Stdout
	check(o.t, child.Start())
	lines := make(chan string, 1024)
	o.child, o.lines, o.trouble = child, lines, nil
	go func() {
		defer close(lines)
		for s := bufio.NewScanner(output); s.Scan(); {
			lines <- s.Text()
		}
	}()
}

var errEnded = errors.New("the child has ended")

// await takes note of the child's output until its command has ended, or until enough is true.
func (o *operator) await(enough func() bool) error {
	for limit := time.After(patience); enough == nil || !enough(); {
		select {
		case line, open := <-o.lines:
			if !open {
				return fmt.Errorf("%w after %q", errEnded, o.trouble)
			}
			if line == "done" {
				return nil
			}
			if o.note(line); strings.HasPrefix(line, "failed ") {
				return errors.New(line)
			}
		case <-limit:
			o.t.Fatalf("the child hangs after %q", o.trouble)
		}
	}
	return nil
}

func (o *operator) note(line string) {
	var partition, number int
	if _, err := fmt.Sscanf(line, "acked %d", &number); err == nil {
		o.required[number] = true
	} else if _, err := fmt.Sscanf(line, "has %d %d", &partition, &number); err == nil {
		o.has[partition] = append(o.has[partition], number)
	} else {
		o.t.Logf("child: %.400s", line)
		o.trouble = append(o.trouble, line)
	}
}

// do lets the child execute a command.
func (o *operator) do(command string, enough func() bool) error {
	if _, err := fmt.Fprintln(o.input, command); err != nil {
		return errors.Join(err, o.await(nil))
	}
	return o.await(enough)
}

// write commits transactions until an error, or until enough is true. In that case the child goes on.
func (o *operator) write(count int, enough func() bool) error {
	o.next += count
	return o.do(fmt.Sprintf("write %d %d", o.next-count, count), enough)
}

// diskError matches the kernel's errors for a failed write, and a node's words for them.
var diskError = regexp.MustCompile("input/output error|no space left|space on its disk")

// noticed reports whether the child has logged or returned an error of its disk.
func (o *operator) noticed() bool { return slices.ContainsFunc(o.trouble, diskError.MatchString) }

// stop closes the store or the node, and returns its error.
func (o *operator) stop() error {
	check(o.t, o.input.Close())
	return o.reap()
}

func (o *operator) kill() {
	if o.child != nil {
		check(o.t, o.child.Process.Kill())
		_ = o.reap() // The error is the signal.
	}
}

func (o *operator) reap() error {
	for !errors.Is(o.await(nil), errEnded) {
	}
	child := o.child
	o.child = nil
	return child.Wait()
}

// checkRecords requires that both partitions have the same transactions in order, with all required ones.
func (o *operator) checkRecords(when string) {
	o.t.Helper()
	o.has = [partitions][]int{}
	if err := o.do("read", nil); err != nil {
		o.t.Fatalf("%s: %v", when, err)
	}
	for _, number := range o.has[0] {
		o.required[number] = true
	}
	want := slices.Sorted(maps.Keys(o.required))
	for i, has := range o.has {
		if !slices.Equal(has, want) {
			o.t.Fatalf("%s: partition %d has the transactions %v, want %v", when, i, has, want)
		}
	}
}

// checkStart starts a child, and checks its records.
func (o *operator) checkStart(when string) {
	o.t.Helper()
	if err := o.start(); err != nil {
		o.t.Fatalf("%s: %v", when, err)
	}
	o.checkRecords(when)
}

// checkDevice shows that the records are on the device: it stops the running child, empties the page
// cache with remount, and checks again. The directory must then take writes, and need no repair.
func (o *operator) checkDevice(remount func() error) {
	o.t.Helper()
	check(o.t, o.stop())
	check(o.t, remount())
	o.checkStart("after a remount")
	check(o.t, o.write(3, nil))
	o.checkRecords("after further writes")
	check(o.t, o.stop())
	if !o.Node { // A node's directory is not for Repair.
		report, err := oncelog.Repair(o.t.Context(), o.Dir, oncelog.RepairOptions{FS: o.fileSystem()})
		if err != nil || report.Needed() {
			o.t.Fatalf("the directory needs a repair: %+v, %v", report, err)
		}
	}
	o.t.Logf("all %d transactions are there", len(o.required))
}
