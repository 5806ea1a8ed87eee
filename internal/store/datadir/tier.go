package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
)

// TierProperty is the property with the identity under which a store uses its bucket.
const TierProperty = "tier.store"

// BehindProperty has the last identity of whose restore points the store may have lost records, or AnyHistory if the
// manifest had lost its identity then. A store that still has that identity begins a new history.
//
// A repair sets it, unless it gets everything back from the bucket. It is a property and not a file, because the
// manifest already reaches backups and all nodes of a new cluster.
const (
	BehindProperty = "tier.behind"
	AnyHistory     = "any"
)

// Behind returns a manifest of the directory with the record that it gives up records, so that the restore points with
// these records stay. A cluster node gets them back from the others.
func (d *Dir) Behind(m *Manifest) *Manifest {
	identity := m.Properties[TierProperty]
	if identity == "" && d.hasTierState() {
		identity = AnyHistory
	}
	if identity == "" || m.IsMember() || identity == m.Properties[BehindProperty] {
		return m
	}
	return m.WithProperties(map[string]string{BehindProperty: identity})
}

// version returns the lowest version of the file that keeps out the programs which would misread it.
func (m *Manifest) version() int {
	switch {
	case m.Properties[TierProperty] != "" || slices.ContainsFunc(m.Topics, func(t Topic) bool { return t.Tiered }):
		return tierVersion
	case slices.ContainsFunc(m.Topics, func(t Topic) bool { return t.Name == topic.ShareGroupState && !t.Foreign }):
		return tierVersion // an older program would compact the progress of queues
	case m.IsMember():
		return memberVersion
	}
	return plainVersion
}

// mayBeUploaded reports whether a topic that was found in the directory may be a tiered one whose entry in the
// manifest is lost. Then its first segment says nothing about its log start.
func (d *Dir) mayBeUploaded() bool { return !d.Checkpoints.kafka && d.hasTierState() }

func (d *Dir) hasTierState() bool {
	_, err := d.FS.Stat(filepath.Join(d.Path, topic.Partition{Topic: storage.TierState}.String()))
	return !errors.Is(err, fs.ErrNotExist)
}

// validateTier is the part of Validate for the fields of tiered storage.
func (t *TopicConfig) validateTier() error {
	switch {
	case t.LocalRetentionAge < 0 || t.LocalRetentionBytes < 0:
		return fmt.Errorf("%w: LocalRetentionAge is %v, LocalRetentionBytes %d; 0 means the same as RetentionAge and RetentionBytes",
			ErrInvalidConfig, t.LocalRetentionAge, t.LocalRetentionBytes)
	case !t.Tiered && (t.LocalRetentionAge != 0 || t.LocalRetentionBytes != 0 || t.TierPaused):
		return fmt.Errorf("%w: LocalRetentionAge, LocalRetentionBytes or TierPaused is set, but Tiered is not", ErrInvalidConfig)
	case t.Tiered && t.Cleanup&storage.CleanupCompact != 0:
		return fmt.Errorf("%w: a compacted topic cannot use tiered storage (remote.storage.enable)", ErrInvalidConfig)
	}
	return nil
}

// Configure gives the topic a valid configuration. It returns ErrInvalidConfig if that does not go with
// the earlier ones.
func (t *Topic) Configure(c TopicConfig) error {
	compact := c.Cleanup&storage.CleanupCompact != 0
	switch {
	case c.Tiered && IsState(t.Name):
		return fmt.Errorf("%w: a state topic cannot use tiered storage (remote.storage.enable)", ErrInvalidConfig)
	case c.Tiered && t.Compacted:
		return fmt.Errorf("%w: a topic that was once compacted cannot use tiered storage (remote.storage.enable); copy its records to a new topic", ErrInvalidConfig)
	case compact && t.Tiered:
		return fmt.Errorf("%w: a topic that has used tiered storage cannot be compacted; copy its records to a new topic", ErrInvalidConfig)
	case !c.Tiered && t.Config != nil && t.Config.Tiered && !c.TierDeleteOnDisable:
		return fmt.Errorf("%w: turning tiered storage off deletes the records that only the bucket has. To do that, also set "+
			"remote.log.delete.on.disable=true (TierDeleteOnDisable). To keep them and stop uploads, set remote.log.copy.disable=true (TierPaused) instead", ErrInvalidConfig)
	}
	c.Partitions, c.TierDeleteOnDisable = 0, false
	t.Config, t.Compacted, t.Tiered = &c, t.Compacted || compact, t.Tiered || c.Tiered
	return nil
}
