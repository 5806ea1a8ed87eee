package vfstest

import (
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestWrappers_PassEverythingOn checks the wrappers of the packages vfs and faultfs.
func TestWrappers_PassEverythingOn(t *testing.T) {
	never := func(error) bool { return false }
	CheckWrapper(t, func(inner vfs.FS) vfs.FS { return vfs.Wrapper{FS: inner} })
	CheckWrapper(t, vfs.Guard)
	CheckWrapper(t, func(inner vfs.FS) vfs.FS { return vfs.Unsynced{FS: inner} })
	CheckWrapper(t, func(inner vfs.FS) vfs.FS { return vfs.NewAnchor(inner) })
	CheckWrapper(t, func(inner vfs.FS) vfs.FS { return &vfs.Retry{FS: inner, Relieve: never, Writes: true} })
	CheckWrapper(t, vfs.Private, "Link", "Clone")
	CheckWrapper(t, func(inner vfs.FS) vfs.FS { return faultfs.New(inner, faultfs.Plan{}) })
}
