package loopdisk

import "path/filepath"

// Plain is a disk that does not fail. It gives a file system a device of its own.
type Plain struct{ volume mount }

// NewPlain creates and mounts a file system below home. The caller closes it, also after an error.
func NewPlain(home, kind string, size int64) (*Plain, error) {
	d := &Plain{mount{kind: kind, image: filepath.Join(home, "volume.img"), dir: filepath.Join(home, "volume")}}
	return d, d.volume.create(size)
}

// Dir returns the mount point.
func (d *Plain) Dir() string { return d.volume.dir }

// Close unmounts the file system, which also detaches its loop device.
func (d *Plain) Close() error { return d.volume.unmount() }
