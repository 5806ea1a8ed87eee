package vfs

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// Link adds a second name to a file. Both names have the same content. It returns
// errors.ErrUnsupported if the file system has no links. Other errors, such as EXDEV
// between file systems, EPERM or EMLINK, concern only this file.
func Link(fsys FS, oldname, newname string) error {
	if l, ok := fsys.(linker); ok {
		return l.Link(oldname, newname)
	}
	return unsupported("link", oldname, newname)
}

// Clone creates a copy of a file. Both share their blocks until one of them is written,
// so that it needs almost no time and space. Most file systems return
// errors.ErrUnsupported or EXDEV, and then there is no new file.
func Clone(fsys FS, oldname, newname string) error {
	if l, ok := fsys.(linker); ok {
		return l.Clone(oldname, newname)
	}
	return unsupported("clone", oldname, newname)
}

func unsupported(op, oldname, newname string) error {
	return &os.LinkError{Op: op, Old: oldname, New: newname, Err: errors.ErrUnsupported}
}

// Link implements linker. Both names refer to one node: a crash keeps or loses each name
// separately, but their content is the same.
func (m *Mem) Link(oldname, newname string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.linkLocked(oldname, newname); err != nil {
		return &os.LinkError{Op: "link", Old: oldname, New: newname, Err: cause(err)}
	}
	return nil
}

func (m *Mem) linkLocked(oldname, newname string) error {
	n, err := m.find("link", oldname)
	if err != nil {
		return err
	}
	d, base, err := m.parent("link", newname)
	if err != nil {
		return err
	}
	if n.dir != nil {
		return syscall.EPERM
	}
	if _, ok := d.entries[base]; ok {
		return fs.ErrExist
	}
	n.file.links++
	d.do(change{kind: changeLink, node: n, name: base}, m.clock())
	return nil
}

// Clone implements linker. A Mem has no clones.
func (m *Mem) Clone(oldname, newname string) error { return unsupported("clone", oldname, newname) }
