package catalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
)

// PropertiesBytesMax is the largest total size of the names and values of all properties. They
// are in the manifest, which every change of topics writes.
const PropertiesBytesMax = 8 << 20

// Property returns a text that SetProperty stored or, if there is none, the one that Kafka's
// meta.properties has under this name, or "".
func (c *Catalog) Property(name string) (string, error) {
	if value := c.StoredProperty(name); value != "" {
		return value, nil
	}
	b, err := vfs.ReadFile(c.fs, filepath.Join(c.dir, checkpoint.MetaFile), datadir.RootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("property %q: %w", name, err)
	}
	meta, err := checkpoint.ReadMeta(b)
	if err != nil {
		return "", fmt.Errorf("property %q: %s: %w", name, checkpoint.MetaFile, err)
	}
	return meta.Properties[name], nil
}

// StoredProperty returns a text that SetProperty stored, or "".
func (c *Catalog) StoredProperty(name string) string {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.properties[name]
}

// SetProperty stores a text under a name, durably; "" removes it. Errors: ErrInvalidConfig if
// the properties are too large, log.ErrReadOnly, log.ErrClosed, those of the file system.
func (c *Catalog) SetProperty(ctx context.Context, name, value string) error {
	if err := c.change(ctx, func() error { return c.setPropertyLocked(ctx, name, value) }); err != nil {
		return fmt.Errorf("set property %q: %w%s", name, err, datadir.Advice(err))
	}
	return nil
}

func (c *Catalog) setPropertyLocked(ctx context.Context, name, value string) error {
	if err := errors.Join(c.changeable(), ctx.Err()); err != nil {
		return err
	}
	ch := &datadir.Change{Properties: map[string]string{name: value}}
	size := 0
	for name, value := range c.manifest.After(ch).Properties {
		if !kraft.IsHandOver(name) { // the broker replaces them by properties that count
			size += len(name) + len(value)
		}
	}
	if size > PropertiesBytesMax {
		return fmt.Errorf("%w: all properties together have %d bytes, at most %d are possible", ErrInvalidConfig, size, PropertiesBytesMax)
	}
	return c.enact(ctx, ch)
}
