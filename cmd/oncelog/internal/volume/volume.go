// Package volume recognizes the directories whose files end with the machine or the container.
package volume

import (
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/mounts"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/vfs"
)

// temporaryVolumes matches the directories that a runtime creates for one container or pod. They lie on the host's
// disk, so only their names distinguish them from the volumes that stay. The beginning of a name depends on the host.
//
// The patterns for anonymous volumes end with the volume. A cluster that runs in Docker, such as kind, keeps its
// persistent volumes inside one.
var temporaryVolumes = regexp.MustCompile(strings.Join([]string{
	`/[0-9a-f]{64}/_data$`,                           // Docker, Podman and nerdctl
	`/containers/[0-9a-f]{64}/volumes/[0-9a-f]{64}$`, // containerd
	`/[0-9a-f]{64}/userdata/mounts/[0-9a-f]{64}$`,    // CRI-O
	`/volumes/kubernetes\.io~empty-dir/`,
}, "|"))

// TemporaryName names such a volume in messages.
const TemporaryName = "an anonymous or temporary volume"

// IsTemporary reports whether a mount is a volume that ends with its container or pod.
func IsTemporary(m mounts.Mount) bool { return temporaryVolumes.MatchString(m.Root) }

// Warning returns a sentence if the files in a directory end with the machine or container. It returns "" if they stay,
// or if that is unknown. The directory need not exist yet. root is the root directory of the machine.
func Warning(root fs.FS, dir string) string {
	place := volatilePlace(root, dir)
	if place == "" {
		return ""
	}
	return dir + " is lost with the machine or container, because it lies on " + place +
		"; to keep it, put it on a disk or a named volume"
}

func volatilePlace(root fs.FS, dir string) string {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return ""
	}
	machine := vfs.Machine()
	if _, err := machine.Stat(dir); err != nil {
		dir = filepath.Dir(dir)
	}
	if e, isVolatile := catalog.Volatile(machine, dir); isVolatile {
		return e.File
	}
	all, err := mounts.Read(root) // Only Linux lists its mounts.
	if err == nil && IsTemporary(mounts.Containing(all, Resolved(dir))) {
		return TemporaryName
	}
	return ""
}

// Resolved follows the symbolic links in an absolute path, whose end need not exist yet.
func Resolved(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(Resolved(parent), filepath.Base(path))
	}
	return path
}
