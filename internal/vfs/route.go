package vfs

import (
	"errors"
	"io/fs"
	"path/filepath"
)

// ErrPathTaken reports that the path of a locked directory leads elsewhere, so that the next start would not find
// what is written now.
var ErrPathTaken = errors.New("another volume, directory or writer has taken the path")

// route has the locations of a lock file and of all directories above it, by their paths. It distinguishes a
// directory that a mount hides from one that was only renamed. The lock file can be missing in both cases, but only
// the mount puts another directory on its way.
type route map[string]location

// routeTo returns the route to a lock file, both through symbolic links and without them. It leaves out the
// directories that cannot be examined. A relative path has no route, because the working directory may change.
func routeTo(fsys FS, lockPath string) route {
	if !filepath.IsAbs(lockPath) {
		return nil
	}
	r := route{}
	r.add(fsys, lockPath)
	if resolved, err := Resolve(fsys, lockPath); err == nil {
		r.add(fsys, resolved)
	}
	return r
}

// add adds a path and its parents, up to the first one that the route has.
func (r route) add(fsys FS, path string) {
	if _, isKnown := r[path]; isKnown {
		return
	}
	if info, err := fsys.Stat(path); err == nil {
		r[path] = locationOf(info)
	}
	if parent := filepath.Dir(path); parent != path {
		r.add(fsys, parent)
	}
}

// isDiverted reports whether one of the paths now leads to another file. A path that is missing or cannot be
// examined proves nothing.
func (r route) isDiverted(fsys FS) bool {
	for path, was := range r {
		info, err := fsys.Stat(path)
		if err == nil && locationOf(info) != was {
			return true
		}
	}
	return false
}

// IsPathLost reports whether an error comes from a path that did not lead to the locked directory.
func IsPathLost(err error) bool { return errors.Is(err, ErrPathTaken) || errors.Is(err, errMoved) }

// HasPath reports whether the path certainly leads to the locked directory. It requires the lock file too, because
// another writer could have used the directory without it.
func (a *Anchor) HasPath() bool { return a.tenure.Load().Check() == nil }

// CanCheckPath reports whether CheckPath can ever fail.
func (a *Anchor) CanCheckPath() bool { return a.route != nil }

// CheckPath returns an error that wraps ErrPathTaken if that is certain, and otherwise nil. It usually costs one Stat.
// Call it only after Hold has returned.
func (a *Anchor) CheckPath() error {
	if a.check() == nil || !a.route.isDiverted(a.FS) {
		return nil
	}
	return &fs.PathError{Op: "use", Path: a.tenure.Load().dir, Err: ErrPathTaken}
}
