package catalog

import (
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Volatile returns the event for a directory whose files end with the machine or container. It returns false for any
// other directory, and if the file system is not known.
func Volatile(fsys vfs.FS, dir string) (Event, bool) {
	place, err := fsys.Place(dir)
	return Event{Kind: storage.EventVolatile, File: place.Name}, err == nil && place.Kind == vfs.PlaceVolatile
}

// warnVolatile reports the volatile directory of a plain store. A node reports its own, because it opens its store
// again for each role.
func (c *Catalog) warnVolatile() {
	if e, isVolatile := Volatile(c.fs, c.dir); isVolatile && c.o.Node.Lock == nil {
		c.event(e)
	}
}
