package rig

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// checkNames returns an error if a data directory has an entry that package layout does not know.
func checkNames(mem *vfs.Mem, dir string) error {
	entries, err := mem.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		if layout.Root.Find(name).Form != 0 || layout.Root.IsUnfinished(name) {
			continue
		}
		_, notPartition := topic.ParseDir(name)
		isPending := strings.HasSuffix(name, "-delete") || strings.HasSuffix(name, "-stray") || strings.HasSuffix(name, "-future")
		if !e.IsDir() || (notPartition != nil && !isPending) {
			return fmt.Errorf("package layout has no row for %s", filepath.Join(dir, name))
		}
		if err := checkPartitionNames(mem, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

func checkPartitionNames(mem *vfs.Mem, dir string) error {
	entries, err := mem.ReadDir(dir)
	for _, e := range entries {
		name := strings.TrimSuffix(e.Name(), layout.TempSuffix)
		if _, isOfSegment := segment.ParseName(name); !isOfSegment && layout.Partition.Find(name).Form == 0 {
			return fmt.Errorf("package layout has no row for %s", filepath.Join(dir, e.Name()))
		}
	}
	return err
}
