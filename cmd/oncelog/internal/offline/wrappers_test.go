package offline

import (
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/vfstest"
)

func TestWrappers_PassOptionalMethodsOn(t *testing.T) {
	vfstest.CheckWrapper(t, func(inner vfs.FS) vfs.FS { return Interruptible(t.Context(), inner, func(int) {}) }, vfstest.Reads...)
	vfstest.CheckWrapper(t, func(inner vfs.FS) vfs.FS { return withoutLinks{vfs.Wrapper{FS: inner}} }, "Link")
}
