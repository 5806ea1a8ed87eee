// Package mounts reads Linux's list of the mounts of a process, whose format proc_pid_mountinfo(5) describes.
package mounts

import (
	"io/fs"
	"slices"
	"strings"
)

// Mount is a line of /proc/self/mountinfo.
type Mount struct {
	Root         string // the mounted directory, from the root of its file system
	Point        string
	Options      string // of this mount, separated by commas
	Kind         string // of the file system
	Source       string // such as its disk
	SuperOptions string // of the file system, separated by commas
}

var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// Read returns the mounts of this process, in the order of the list. root is the root directory of the machine.
func Read(root fs.FS) ([]Mount, error) {
	text, err := fs.ReadFile(root, "proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	var all []Mount
	for line := range strings.Lines(string(text)) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), " ") // The source can be empty.
		dash := slices.Index(fields, "-")
		if dash < 6 || len(fields) < dash+4 {
			continue
		}
		all = append(all, Mount{
			Root: unescape.Replace(fields[3]), Point: unescape.Replace(fields[4]), Options: fields[5],
			Kind: fields[dash+1], Source: unescape.Replace(fields[dash+2]), SuperOptions: fields[dash+3],
		})
	}
	return all, nil
}

// Containing returns the mount that contains an absolute path: the one with the longest mount point, and the last
// of several. It returns the zero Mount if there is none.
func Containing(all []Mount, path string) (found Mount) {
	for _, m := range all {
		isInside := strings.HasPrefix(path+"/", strings.TrimSuffix(m.Point, "/")+"/")
		if isInside && len(m.Point) >= len(found.Point) {
			found = m
		}
	}
	return found
}
