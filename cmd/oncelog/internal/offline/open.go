package offline

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/follow"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// OpenPartitions opens a log directory read-only, with the partitions for which keep returns true. No
// producer or record in it expires. The error includes advice.
func OpenPartitions(fsys vfs.FS, dir string, keep func(topic.Partition) bool, o oncelog.Options) (*oncelog.Store, error) {
	o.FS = follow.Some(fsys, dir, keep)
	o.ReadOnly, o.ProducerExpiration = true, forever
	s, err := oncelog.Open(dir, o)
	if err != nil {
		return nil, CannotOpen(err)
	}
	return s, nil
}

// CannotOpen adds advice to the error of opening a log or a log directory.
func CannotOpen(err error) error {
	if errors.Is(err, catalog.ErrJournalMissing) || errors.Is(err, catalog.ErrTailMissing) {
		return err // the text has advice already
	}
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		return ui.Unreadable(path.Path, err)
	}
	if errors.Is(err, batch.ErrLegacyMagic) {
		return fmt.Errorf("%w; let a Kafka of version 3 rewrite the topic, or copy it to a new one", err)
	}
	return err
}

// ParseIsolation reads an --isolation.
func ParseIsolation(name string) (log.Isolation, error) {
	for _, i := range []log.Isolation{log.ReadUncommitted, log.ReadCommitted} {
		if strings.EqualFold(name, i.String()) {
			return i, nil
		}
	}
	return 0, fmt.Errorf("--isolation %q: want read_uncommitted or read_committed", name)
}

// IsDamage reports whether an error means that data is damaged.
func IsDamage(err error) bool {
	for _, damage := range []error{log.ErrCorrupt, batch.ErrCorrupt, batch.ErrInvalidRecord, batch.ErrUnsupportedCodec, oncelog.ErrManifest, wal.ErrDamaged} {
		if errors.Is(err, damage) {
			return true
		}
	}
	_, file := errors.AsType[*wal.FormatError](err)
	_, slot := errors.AsType[*wal.SlotError](err)
	return file || slot
}
