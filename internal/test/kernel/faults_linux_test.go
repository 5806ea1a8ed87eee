package kernel

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/internal/test/loopdisk"
)

var runFlag = flag.Bool("kernel.run", false, "run the tests, which mount images as root")

func TestMain(m *testing.M) {
	if text := os.Getenv(childVariable); text != "" {
		if err := runChild(text); err != nil {
			fmt.Printf("failed %q\n", err)
			os.Exit(1)
		}
		return
	}
	m.Run()
}

// eachSubject runs a test for a store and for a node, on each file system.
func eachSubject(t *testing.T, test func(t *testing.T, fileSystem string, node bool)) {
	if !*runFlag {
		t.Skip("make kernels runs it")
	}
	check(t, loopdisk.Check())
	for _, fileSystem := range loopdisk.FileSystems {
		t.Run(fileSystem+"/store", func(t *testing.T) { test(t, fileSystem, false) })
		t.Run(fileSystem+"/node", func(t *testing.T) { test(t, fileSystem, true) })
	}
}

// onThinDisk starts a child on a new thin disk, and commits some transactions.
func onThinDisk(t *testing.T, fileSystem string, s setup) (*operator, *loopdisk.Thin) {
	disk, err := loopdisk.NewThin(t.TempDir(), fileSystem)
	t.Cleanup(func() { check(t, disk.Close()) })
	check(t, err)
	s.Dir = filepath.Join(disk.Dir(), "data")
	o := newOperator(t, s)
	check(t, o.start())
	check(t, o.write(10, nil))
	return o, disk
}

const segments = topic + "-*/*.log"

func (o *operator) files(pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(o.Dir, pattern))
	if err != nil || len(paths) == 0 {
		o.t.Fatalf("no file matches %s: %v", pattern, err)
	}
	return paths
}

// starvedRounds is how many rounds of writes failSync tries before it starves the files again.
const starvedRounds = 10

// failSync writes until a sync of the files has failed, and the child has noticed it. Starve affects only the
// blocks that the files have at that moment, so failSync repeats it in case the child continues in another file.
func (o *operator) failSync(disk *loopdisk.Thin, pattern string) {
	for round, deadline := 0, time.Now().Add(patience); !o.noticed(); round++ {
		if round%starvedRounds == 0 {
			check(o.t, disk.Feed())
			check(o.t, disk.Starve(o.files(pattern)))
		}
		if err := o.write(3, nil); time.Now().After(deadline) || errors.Is(err, errEnded) && !o.noticed() {
			o.t.Fatalf("no sync has failed: %v", err)
		}
		time.Sleep(o.Checkpoint)
	}
}

// TestFailedSync_Restart follows the manual: the operator stops the process, frees space and starts it again.
func TestFailedSync_Restart(t *testing.T) {
	eachSubject(t, func(t *testing.T, fileSystem string, node bool) {
		journal := map[bool]string{false: "oncelog.journal", true: "oncelog.raft/*"}[node]
		for _, c := range []struct {
			name, files string
			large       bool
		}{{"segment", segments, false}, {"large", segments, true}, {"journal", journal, false}} {
			t.Run(c.name, func(t *testing.T) {
				o, disk := onThinDisk(t, fileSystem, setup{Node: node, Large: c.large, Checkpoint: 200 * time.Millisecond})
				o.failSync(disk, c.files)
				t.Logf("the stop returns: %v", o.stop())
				check(t, disk.Feed())
				o.checkStart("after the restart")
				o.checkDevice(disk.Remount)
			})
		}
	})
}

// TestFailedSync_RestartTooEarly restarts while the disk still fails. That start may fail, but must keep every copy.
func TestFailedSync_RestartTooEarly(t *testing.T) {
	eachSubject(t, func(t *testing.T, fileSystem string, node bool) {
		o, disk := onThinDisk(t, fileSystem, setup{Node: node, Checkpoint: 200 * time.Millisecond})
		o.failSync(disk, segments)
		o.kill()
		o.startInVain()
		check(t, disk.Feed())
		o.checkStart("after the second restart")
		o.checkDevice(disk.Remount)
	})
}

// TestFailedSync_Reopen recovers the partitions in the running process. A node has no such call.
func TestFailedSync_Reopen(t *testing.T) {
	if !*runFlag {
		t.Skip("make kernels runs it")
	}
	for _, fileSystem := range loopdisk.FileSystems {
		t.Run(fileSystem, func(t *testing.T) {
			o, disk := onThinDisk(t, fileSystem, setup{Checkpoint: 200 * time.Millisecond})
			o.failSync(disk, topic+"-0/*.log")
			check(t, disk.Feed())
			check(t, o.do("reopen", nil))
			o.checkRecords("after Reopen")
			o.checkDevice(disk.Remount)
		})
	}
}

// killWhileStarved starts a child, and kills it while its segments have dirty pages that the disk will refuse.
func killWhileStarved(t *testing.T, fileSystem string, node bool) (*operator, *loopdisk.Thin) {
	o, disk := onThinDisk(t, fileSystem, setup{Node: node, Checkpoint: time.Hour})
	check(t, o.write(30, nil)) // The segments now have allocated blocks.
	check(t, disk.Starve(o.files(segments)))
	// A node also flushes before its interval has passed, so on a slow machine it can meet the error itself.
	err := o.write(80, nil)
	if o.kill(); !node || !o.noticed() {
		check(t, err)
	}
	return o, disk
}

// TestFailedSync_Unnoticed lets the kernel fail to write the pages of a killed process. Another program
// takes the error, so the next start finds clean pages that the disk does not have.
func TestFailedSync_Unnoticed(t *testing.T) {
	eachSubject(t, func(t *testing.T, fileSystem string, node bool) {
		o, disk := killWhileStarved(t, fileSystem, node)
		var failures error
		for _, path := range o.files(segments) {
			failures = errors.Join(failures, loopdisk.SyncPath(path))
		}
		if failures == nil && !o.noticed() {
			t.Fatal("no sync has failed")
		}
		check(t, disk.Feed())
		o.checkStart("after the restart")
		o.checkDevice(disk.Remount)
	})
}

// TestFailedSync_Unreported is the same, but no program takes the errors of the files, as syncfs does not. The
// kernel keeps them for the next start.
func TestFailedSync_Unreported(t *testing.T) {
	eachSubject(t, func(t *testing.T, fileSystem string, node bool) {
		o, disk := killWhileStarved(t, fileSystem, node)
		dir, err := os.Open(o.Dir)
		check(t, err)
		failure := unix.Syncfs(int(dir.Fd()))
		check(t, dir.Close())
		if failure == nil && !o.noticed() {
			t.Fatal("no write-back has failed")
		}
		check(t, disk.Feed())
		o.checkStart("after the restart")
		o.checkDevice(disk.Remount)
	})
}

// TestFullDisk writes until the file system is full, and restarts before and after the operator frees space.
func TestFullDisk(t *testing.T) {
	eachSubject(t, func(t *testing.T, fileSystem string, node bool) {
		o, disk := onThinDisk(t, fileSystem, setup{Node: node, Large: true, Checkpoint: time.Second})
		ballast := filepath.Join(disk.Dir(), "ballast")
		check(t, loopdisk.Fill(ballast, 4<<20))
		if err := o.write(5000, nil); err == nil {
			t.Fatal("the disk has not run full")
		}
		o.kill()
		if !node {
			o.checkStart("on the full disk")
			o.kill()
		}
		o.startInVain()
		check(t, os.Remove(ballast))
		o.checkStart("after space was freed")
		o.checkDevice(disk.Remount)
	})
}

// TestPowerLoss cuts the power during transactions, several times.
func TestPowerLoss(t *testing.T) {
	eachSubject(t, func(t *testing.T, fileSystem string, node bool) {
		disk, err := loopdisk.NewVolatile(t.TempDir(), fileSystem)
		t.Cleanup(func() { check(t, disk.Close()) })
		check(t, err)
		o := newOperator(t, setup{Dir: filepath.Join(disk.Dir(), "data"), Node: node, Large: true, Checkpoint: 100 * time.Millisecond})
		check(t, o.start())
		for _, more := range []int{1, 7, 20, 40} {
			goal := len(o.required) + more
			check(t, o.write(1000, func() bool { return len(o.required) >= goal }))
			check(t, disk.Cut())
			o.kill()
			check(t, disk.Restore())
			o.checkStart("after a power loss")
		}
		o.checkDevice(func() error { return errors.Join(disk.Cut(), disk.Restore()) })
	})
}
