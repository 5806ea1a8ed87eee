package memoryfit

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/basics/cgroup"
	"github.com/oncelog/oncelog/internal/test/serveproc"
)

// process is a broker with a memory limit.
type process struct {
	*serveproc.Process
	address netip.AddrPort
	limit   int64  // that the broker must find
	group   string // the directory of its control group; "": it has GOMEMLIMIT

	watcher sync.WaitGroup
	mu      sync.Mutex
	// The peaks in bytes, guarded by mu until the watcher has ended.
	resident, anonymous, sockets int64
	pinned                       int64 // anonymous memory and socket queues together, which the kernel cannot reclaim
}

// start starts a broker in a control group of its own, or with GOMEMLIMIT if it cannot create one.
func start(t *testing.T, dir string, address netip.AddrPort, environment []string, args ...string) *process {
	t.Helper()
	p := &process{address: address, limit: limit()}
	args = append([]string{"serve", "--data", dir, "--listen", address.String()}, args...)
	var cmd *exec.Cmd
	var err error
	if p.group, err = createGroup(t); err == nil {
		cmd = exec.Command("sh", append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, p.group, *program}, args...)...)
	} else {
		t.Logf("the broker gets GOMEMLIMIT instead of a control group: %v", err)
		// The resident size includes the code and the mapped files, which GOMEMLIMIT does not cover.
		cmd, p.limit = exec.Command(*program, args...), limit()/3*2
		environment = append(environment, fmt.Sprint("GOMEMLIMIT=", p.limit), fmt.Sprint("KAFKA_SOCKET_REQUEST_MAX_BYTES=", largestMiB()<<20))
	}
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH")}, environment...)
	t.Cleanup(p.watcher.Wait) // It runs after the process was killed.
	p.Process = serveproc.StartForTest(t, cmd)
	p.watcher.Go(p.watch)
	return p
}

// createGroup creates a control group with the limit and without swap, below that of the test.
func createGroup(t *testing.T) (string, error) {
	if !*useGroups {
		return "", errors.New("-memoryfit.cgroup is false")
	}
	own, err := cgroup.Find(os.DirFS("/"))
	if err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp("/"+own.Dir, "oncelog-memoryfit.")
	if err != nil {
		return "", err
	}
	t.Cleanup(func() { must(t, os.Remove(dir)) })
	size := strconv.FormatInt(limit(), 10)
	memory, swap, swapSize := "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", size
	if own.V2 {
		memory, swap, swapSize = "memory.max", "memory.swap.max", "0"
	}
	if err := os.WriteFile(filepath.Join(dir, memory), []byte(size), 0); err != nil {
		return "", err
	}
	if _, err := os.Stat(filepath.Join(dir, swap)); !errors.Is(err, fs.ErrNotExist) {
		must(t, os.WriteFile(filepath.Join(dir, swap), []byte(swapSize), 0))
	}
	return dir, nil
}

// watch records the peaks until the process ends.
func (p *process) watch() {
	for tick := time.Tick(50 * time.Millisecond); ; {
		select {
		case <-p.Ended():
			return
		case <-tick:
		}
		p.measure()
	}
}

func (p *process) measure() {
	p.mu.Lock()
	defer p.mu.Unlock()
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Cmd.Process.Pid)) // it fails when the process has just ended
	anonymous, sockets := kibibytes(string(status), "RssAnon:"), socketBytes(p.address.Port())
	p.resident, p.anonymous = max(p.resident, kibibytes(string(status), "VmHWM:")), max(p.anonymous, anonymous)
	p.sockets, p.pinned = max(p.sockets, sockets), max(p.pinned, anonymous+sockets)
}

// kibibytes returns a field of /proc/PID/status in bytes, or 0.
func kibibytes(status, field string) (n int64) {
	_, rest, _ := strings.Cut(status, field)
	_, _ = fmt.Sscan(rest, &n) // an ended process has no such field
	return n << 10
}

// socketBytes returns what waits in the sockets of a local port. Version 2 of control groups charges that to the
// limit, and version 1 does not.
func socketBytes(port uint16) (bytes int64) {
	table, _ := os.ReadFile("/proc/net/tcp") // without the table, only the process is measured
	suffix := fmt.Sprintf(":%04X", port)
	for line := range strings.Lines(string(table)) {
		var sending, received int64
		if f := strings.Fields(line); len(f) > 4 && strings.HasSuffix(f[1], suffix) {
			if _, err := fmt.Sscanf(f[4], "%x:%x", &sending, &received); err == nil {
				bytes += sending + received
			}
		}
	}
	return bytes
}

// stop ends the broker with a signal, and checks its memory. In a control group, the kernel would have killed it.
func (p *process) stop(t *testing.T, signal syscall.Signal) {
	t.Helper()
	p.measure()
	stopped := p.Stop(signal)
	p.watcher.Wait()
	t.Logf("peaks of %v in MiB: resident %d, anonymous %d, socket queues %d, the last two together %d; processor time %v",
		p.address, p.resident>>20, p.anonymous>>20, p.sockets>>20, p.pinned>>20, (p.Cmd.ProcessState.UserTime() + p.Cmd.ProcessState.SystemTime()).Round(time.Second))
	text := p.Output()
	switch {
	case stopped != nil:
		t.Error(stopped)
	case p.anonymous == 0:
		t.Errorf("the memory of %v was never measured", p.address)
	case p.pinned > limit() || p.group == "" && p.resident > limit():
		t.Errorf("%v has exceeded %d MiB", p.address, *limitMiB)
	case !strings.Contains(text, fmt.Sprintf(" limit=%d ", p.limit)):
		t.Errorf("%v has not logged its limit", p.address)
	}
}
