package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// controlGroup is the directory of a control group that limits the writes to some disks.
type controlGroup string

const (
	groupsV1 = "/sys/fs/cgroup/blkio"
	groupsV2 = "/sys/fs/cgroup"
)

// newControlGroup creates a group without limits. It enables no controller, because that would change other groups.
func newControlGroup() (controlGroup, error) {
	parent := groupsV1
	if _, err := os.Stat(groupsV1); err != nil {
		parent = groupsV2
		enabled, _ := os.ReadFile(filepath.Join(groupsV2, "cgroup.subtree_control")) // A missing file enables nothing.
		if !slices.Contains(strings.Fields(string(enabled)), "io") {
			return "", fmt.Errorf("no control group can limit writes: add +io to %s/cgroup.subtree_control, or mount %s", groupsV2, groupsV1)
		}
	}
	dir, err := os.MkdirTemp(parent, "oncelog-clusterbench.")
	return controlGroup(dir), err
}

func (g controlGroup) write(file, text string) error {
	return os.WriteFile(filepath.Join(string(g), file), []byte(text), 0)
}

// enter moves this process into the group. The processes that it starts later are in the group too.
func (g controlGroup) enter() error { return g.write("cgroup.procs", strconv.Itoa(os.Getpid())) }

// limitWrites sets the bytes per second for a device, which is given as major:minor. 0 removes the limit.
func (g controlGroup) limitWrites(device string, rate int64) error {
	switch {
	case filepath.Dir(string(g)) == groupsV1:
		return g.write("blkio.throttle.write_bps_device", fmt.Sprintf("%s %d", device, rate))
	case rate == 0:
		return g.write("io.max", device+" wbps=max")
	}
	return g.write("io.max", fmt.Sprintf("%s wbps=%d", device, rate))
}

// remove waits until the processes of the group have ended, and removes it.
func (g controlGroup) remove() error {
	deadline := time.Now().Add(time.Minute)
	for {
		err := os.Remove(string(g))
		if !errors.Is(err, syscall.EBUSY) || time.Now().After(deadline) {
			return err
		}
		time.Sleep(pollInterval)
	}
}
