package vfs

import (
	"errors"
	"io/fs"
	"os"
)

// othersAll are the permissions of everybody but the owner.
const othersAll fs.FileMode = 0o077

// IsPrivate reports whether only the owner has access to a file with this mode.
func IsPrivate(mode fs.FileMode) bool { return mode&othersAll == 0 }

// Private returns a file system that creates files and directories for their owner only, whatever
// the umask, the directory and a replaced file allow. It is for small files: it does not clone.
func Private(fsys FS) FS { return privateFS{Wrapper{fsys}} }

type privateFS struct{ Wrapper }

// OpenFile creates a file anew instead of emptying it, because the old one has its own mode, and
// another user may have it open.
func (p privateFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	if anew := os.O_CREATE | os.O_TRUNC; flag&anew == anew {
		if err := p.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return p.FS.OpenFile(name, flag, perm&^othersAll)
}

func (p privateFS) Mkdir(name string, perm fs.FileMode) error {
	return p.FS.Mkdir(name, perm&^othersAll)
}

// Link and Clone are refused, because the new name would have the mode of the old file.
func (privateFS) Link(oldname, newname string) error  { return unsupported("link", oldname, newname) }
func (privateFS) Clone(oldname, newname string) error { return unsupported("clone", oldname, newname) }

// MakePrivate takes all permissions of an existing file or directory away from everybody but its owner.
func MakePrivate(fsys FS, name string) error {
	info, err := fsys.Stat(name)
	if err != nil || IsPrivate(info.Mode()) {
		return err
	}
	return Chmod(fsys, name, info.Mode()&^othersAll)
}

// Chmod changes the mode of a file or directory. It does nothing if that is not a file of the machine, and its
// file system cannot change permissions.
func Chmod(fsys FS, name string, mode fs.FileMode) error {
	if c, ok := fsys.(chmoder); ok {
		return c.Chmod(name, mode)
	}
	if path := underlyingPath(fsys, name); path != "" {
		return os.Chmod(path, mode)
	}
	return nil
}

// Chmod implements chmoder.
func (r *Retry) Chmod(name string, mode fs.FileMode) error { return Chmod(r.FS, name, mode) }

// Chmod implements chmoder.
func (portable) Chmod(name string, mode fs.FileMode) error { return os.Chmod(name, mode) }
