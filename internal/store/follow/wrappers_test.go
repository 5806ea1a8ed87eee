package follow

import (
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/vfstest"
)

func TestWrappers_PassOptionalMethodsOn(t *testing.T) {
	vfstest.CheckWrapper(t, func(inner vfs.FS) vfs.FS { return Some(inner, "data", nil) })
	vfstest.CheckWrapper(t, func(inner vfs.FS) vfs.FS { return &checkedFS{FS: inner} })
}
