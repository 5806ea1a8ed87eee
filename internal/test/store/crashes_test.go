package store

import (
	"path/filepath"
	"sync"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// crashes is a file system that keeps what a crash before each operation leaves.
type crashes struct {
	*faultfs.FS
	mu       sync.Mutex
	watching bool
	left     []*vfs.Mem
}

// newCrashes returns a file system whose process is killed, or whose machine loses power. With dir
// set, only the operations in directories of that name count.
func newCrashes(power bool, dir string) *crashes {
	c, mem := &crashes{}, vfs.NewMem()
	c.FS = faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		switch {
		case !c.watching || op.Kind == faultfs.Read || dir != "" && filepath.Base(filepath.Dir(op.Name)) != dir:
		case power:
			c.left = append(c.left, mem.CrashClone(vfs.CrashOptions{}))
		default:
			c.left = append(c.left, mem.KillClone())
		}
		return nil
	}})
	return c
}

// watch begins to keep what is left.
func (c *crashes) watch() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.watching = true
}

// stop ends that, and returns what was kept.
func (c *crashes) stop() []*vfs.Mem {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.watching = false
	return c.left
}
