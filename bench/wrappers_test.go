package bench

import (
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/vfstest"
)

func TestWrappers_PassOptionalMethodsOn(t *testing.T) {
	vfstest.CheckWrapper(t, func(inner vfs.FS) vfs.FS { return newCountingFS(inner) }, append([]string{"Clone"}, vfstest.Reads...)...)
}
