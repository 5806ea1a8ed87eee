package measure

import (
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/vfstest"
)

func TestWrappers_PassOptionalMethodsOn(t *testing.T) {
	vfstest.CheckWrapper(t, func(inner vfs.FS) vfs.FS { return anotherBoot{vfs.Wrapper{FS: inner}} })
}
