package kill

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// loopDisk is a real file system on a disk with a volatile cache. Its image is a file in a second
// loop-mounted file system, the platter. A write to the disk stays in the platter's page cache until the
// disk is flushed, so shutting the platter down loses what a power loss would.
type loopDisk struct {
	platter, volume loopMount
}

// loopMount is a file system in an image.
type loopMount struct {
	kind, image, dir string
	mounted          bool
}

const (
	volumeBytes = 4 << 30 // the images are sparse
	// The request and the flag that stop ext4 and XFS without writing their log or any data.
	shutdownRequest    = 0x8004587d
	shutdownNoLogFlush = 2
	loopMajor          = 7
)

// mkfsOptions has the file systems that are tested.
var mkfsOptions = map[string][]string{"ext4": {"-q", "-b", "4096", "-N", "16384"}, "xfs": {"-q"}}

// newLoopDisk creates and mounts a file system below home. The caller closes it, also after an error.
func newLoopDisk(home, kind string) (*loopDisk, error) {
	d := &loopDisk{platter: loopMount{kind: "ext4", image: filepath.Join(home, "platter.img"), dir: filepath.Join(home, "platter")}}
	d.volume = loopMount{kind: kind, image: filepath.Join(d.platter.dir, "volume.img"), dir: filepath.Join(home, "volume")}
	if err := d.platter.create(2 * volumeBytes); err != nil {
		return d, err
	}
	return d, d.volume.create(volumeBytes)
}

// cut implements powerSupply. All later writes and flushes of the disk fail.
func (d *loopDisk) cut() error {
	dir, err := os.Open(d.platter.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	var own, parent unix.Stat_t
	if err := errors.Join(unix.Fstat(int(dir.Fd()), &own), unix.Stat(filepath.Dir(d.platter.dir), &parent)); err != nil {
		return err
	}
	if own.Dev == parent.Dev || unix.Major(uint64(own.Dev)) != loopMajor { // never stop another file system
		return fmt.Errorf("%s is not the mount point of a loop device", d.platter.dir)
	}
	return unix.IoctlSetPointerInt(int(dir.Fd()), shutdownRequest, shutdownNoLogFlush)
}

// restore implements powerSupply.
func (d *loopDisk) restore() error {
	if err := d.close(); err != nil {
		return err
	}
	if err := d.platter.mount(); err != nil {
		return err
	}
	return d.volume.mount()
}

// close unmounts both file systems, which also detaches their loop devices.
func (d *loopDisk) close() error { return errors.Join(d.volume.unmount(), d.platter.unmount()) }

// create formats a new image durably, and mounts it.
func (m *loopMount) create(size int64) error {
	if err := errors.Join(os.Mkdir(m.dir, 0o755), os.WriteFile(m.image, nil, 0o600), os.Truncate(m.image, size)); err != nil {
		return err
	}
	if err := runTool("mkfs."+m.kind, slices.Concat(mkfsOptions[m.kind], []string{m.image})...); err != nil {
		return err
	}
	if err := errors.Join(syncPath(m.image), syncPath(filepath.Dir(m.image))); err != nil {
		return err
	}
	return m.mount()
}

func (m *loopMount) mount() error {
	err := runTool("mount", "-t", m.kind, "-o", "loop", m.image, m.dir)
	m.mounted = err == nil
	return err
}

// unmount waits while the file system is busy, because a loop device releases its image in the background.
func (m *loopMount) unmount() error {
	for deadline := time.Now().Add(sayLimit); m.mounted; {
		switch err := unix.Unmount(m.dir, 0); {
		case err == nil:
			m.mounted = false
		case err != unix.EBUSY || time.Now().After(deadline):
			return fmt.Errorf("unmount %s: %w", m.dir, err)
		default:
			time.Sleep(5 * time.Millisecond)
		}
	}
	return nil
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func runTool(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %q: %w: %s", name, args, err, bytes.TrimSpace(out))
	}
	return nil
}
