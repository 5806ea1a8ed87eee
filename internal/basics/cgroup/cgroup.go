// Package cgroup reads the memory limit that Linux's control groups put on this process. It knows versions 1
// and 2, nested groups, and containers that see only their own part of the hierarchy.
package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/mounts"
)

// Group is the group that accounts for the memory of this process. Its paths are relative to the root directory.
type Group struct {
	Dir   string
	Mount string // Dir, or the highest visible group above it
	V2    bool
}

// Find returns the group of this process. root is the root directory of the machine. The error is fs.ErrNotExist
// if the system has no control groups for memory, or has not mounted them.
func Find(root fs.FS) (Group, error) {
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return Group{}, err
	}
	all, err := mounts.Read(root)
	if err != nil {
		return Group{}, err
	}
	name, v2 := memoryGroup(string(groups))
	err = fs.ErrNotExist
	for _, m := range all {
		if !accountsMemory(m, v2) || name == "" {
			continue
		}
		mount := path.Clean(strings.TrimPrefix(m.Point, "/"))
		err = fmt.Errorf("the control group %s is not visible in /%s", name, mount)
		below, inside := strings.CutPrefix(name+"/", strings.TrimSuffix(m.Root, "/")+"/")
		if !inside || strings.HasPrefix(below, "../") {
			continue
		}
		g := Group{Dir: path.Join(mount, below), Mount: mount, V2: v2}
		if _, err := fs.Stat(root, g.Dir); err == nil { // a later mount can hide this one
			return g, nil
		}
	}
	return Group{}, err
}

// memoryGroup returns the name of the group in the text of /proc/self/cgroup, or "" if there is none. A system
// with both versions has the memory controller in version 1 if a line names it.
func memoryGroup(text string) (name string, v2 bool) {
	for line := range strings.Lines(text) {
		switch f := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3); {
		case len(f) < 3:
		case hasMemory(f[1]):
			return f[2], false
		case f[0] == "0":
			name = f[2]
		}
	}
	return name, true
}

func hasMemory(list string) bool { return slices.Contains(strings.Split(list, ","), "memory") }

// accountsMemory reports whether a mount has the control groups for memory, in a version.
func accountsMemory(m mounts.Mount, v2 bool) bool {
	if v2 {
		return m.Kind == "cgroup2"
	}
	return m.Kind == "cgroup" && hasMemory(m.SuperOptions)
}

// unlimited is a size from which on a value means no limit. Version 1 shows the largest multiple of its page size.
const unlimited = 1 << 62

// MemoryLimit returns the lowest limit in bytes of the process's group and the groups above it, or 0 if there is
// none. In version 2, memory.high counts too, because the kernel nearly stops a process that stays above it.
func MemoryLimit(root fs.FS) (int64, error) {
	g, err := Find(root)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	// Each file is listed with the text that precedes its value. That of memory.stat includes invisible groups.
	files := [][2]string{{"memory.limit_in_bytes", ""}, {"memory.stat", "hierarchical_memory_limit "}}
	if g.V2 {
		files = [][2]string{{"memory.max", ""}, {"memory.high", ""}}
	}
	lowest := uint64(unlimited)
	for dir := g.Dir; ; dir = path.Dir(dir) {
		for _, file := range files {
			limit, err := readLimit(root, path.Join(dir, file[0]), file[1])
			if err != nil {
				return 0, err
			}
			lowest = min(lowest, limit)
		}
		if dir == g.Mount {
			break
		}
	}
	if lowest == unlimited {
		return 0, nil
	}
	return int64(lowest), nil
}

// readLimit returns the value of the first line that begins with key. The root group, and groups without the
// memory controller, lack the file.
func readLimit(root fs.FS, name, key string) (uint64, error) {
	text, err := fs.ReadFile(root, name)
	if errors.Is(err, fs.ErrNotExist) {
		return unlimited, nil
	} else if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if value, found := strings.CutPrefix(strings.TrimSpace(line), key); found && value != "max" {
			limit, err := strconv.ParseUint(value, 10, 64)
			if err != nil {
				return 0, fmt.Errorf("/%s has %q instead of a size", name, value)
			}
			return limit, nil
		}
	}
	return unlimited, nil
}
