package catalog

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Contents has the topics and the stored properties of one instant.
type Contents struct {
	Topics     []TopicInfo       // in the order of their names, and without their partitions
	Properties map[string]string // must not be modified
}

// Contents returns the present topics and properties.
func (c *Catalog) Contents() Contents {
	c.mu.RLock()
	contents := Contents{Properties: c.properties}
	for _, t := range c.topics {
		contents.Topics = append(contents.Topics, infoWithoutPartitions(t))
	}
	c.mu.RUnlock()
	slices.SortFunc(contents.Topics, func(a, b TopicInfo) int { return strings.Compare(a.Name, b.Name) })
	return contents
}

// ReadContents returns what the manifest of a directory has. It takes no lock, and changes nothing.
func ReadContents(fsys vfs.FS, dir string) (Contents, error) {
	m, err := datadir.ReadManifest(fsys, dir)
	if err != nil {
		return Contents{}, err
	}
	contents := Contents{Properties: m.Properties}
	for _, t := range m.Topics {
		contents.Topics = append(contents.Topics, infoWithoutPartitions(t))
	}
	return contents, nil
}
