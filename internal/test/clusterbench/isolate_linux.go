package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"github.com/oncelog/oncelog/internal/test/serveproc"
)

// groupVariable is set only for the isolated child process, and has the directory of its control group.
const groupVariable = "ONCELOG_CLUSTERBENCH_GROUP"

// runIsolated runs this program again in private namespaces, and returns the exit status.
func runIsolated() int {
	err := isolate()
	if err == nil {
		return 0
	}
	if exit, ok := err.(*exec.ExitError); ok && exit.Exited() { // The child has printed the reason.
		return exit.ExitCode()
	}
	fmt.Fprintln(os.Stderr, "clusterbench:", err)
	return 1
}

func isolate() (err error) {
	if err := checkMachine(); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	group, err := newControlGroup()
	if err != nil {
		return err
	}
	defer func() {
		if failure := group.remove(); failure != nil {
			err = errors.Join(err, failure)
		}
	}()
	child := exec.Command(self, os.Args[1:]...)
	child.Stdout, child.Stderr = os.Stdout, os.Stderr
	child.Env = append(os.Environ(), groupVariable+"="+string(group))
	child.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS}
	serveproc.EndWithParent(child)
	runtime.LockOSThread() // The child is killed when this thread ends.
	if err := child.Start(); err != nil {
		return fmt.Errorf("create namespaces for the network and for mounts: %w", err)
	}
	go func() { // ends with the process
		<-signals
		_ = child.Process.Signal(syscall.SIGTERM) // It may have ended.
	}()
	return child.Wait()
}

// checkMachine returns an error if this process lacks a right or a program.
func checkMachine() error {
	if os.Geteuid() != 0 {
		return errors.New("it creates network namespaces, loop devices and a control group, so it must run as root")
	}
	for _, tool := range []string{"ip", "tc", "mount", "unshare", "nsenter", "mkfs.ext4"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("install iproute2, mount, util-linux and e2fsprogs: %w", err)
		}
	}
	return nil
}

// runTools runs commands one after the other, until one fails.
func runTools(commands ...[]string) error {
	for _, words := range commands {
		if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%q: %w: %s", words, err, bytes.TrimSpace(out))
		}
	}
	return nil
}
