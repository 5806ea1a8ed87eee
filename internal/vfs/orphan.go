package vfs

import "errors"

// ErrInUse reports that a file has another descriptor or a mapping.
var ErrInUse = errors.New("the file is in use")

// errNamed reports that a file has a name, such as a hard link in a backup.
var errNamed = errors.New("the file has a name")

// CheckOrphan returns nil if a file has no name, and no descriptor or mapping other than f in any process. Nothing
// else can then see a change of the file. Any error means that this is not known. It is ErrInUse if a later call may
// succeed, and errors.ErrUnsupported if the file system never knows, even while the file has a name.
func CheckOrphan(f File) error {
	if c, ok := f.(orphanChecker); ok {
		return c.CheckOrphan()
	}
	return errors.ErrUnsupported
}

// CheckOrphan implements the function CheckOrphan.
func (f *memFile) CheckOrphan() error {
	f.mem.mu.RLock()
	defer f.mem.mu.RUnlock()
	switch {
	case f.content.links > 0:
		return errNamed
	case f.content.handles > 1:
		return ErrInUse
	}
	return nil
}
