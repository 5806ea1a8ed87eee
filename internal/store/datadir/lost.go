package datadir

import (
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/leaderepoch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// WithLost returns the manifest with exactly the topics marked for which lost returns true.
func (m *Manifest) WithLost(lost func(*Topic) bool) (n *Manifest, changed bool) {
	next := *m
	next.Topics = slices.Clone(m.Topics)
	for i := range next.Topics {
		t := &next.Topics[i]
		is := lost(t)
		changed = changed || is != t.Lost
		t.Lost = is
	}
	return &next, changed
}

// AfterPowerLoss returns the manifest after a power loss. Without transactions and groups it
// marks no topics, since nothing depends on that.
func (m *Manifest) AfterPowerLoss(standard log.Durability) (n *Manifest, changed bool) {
	_, transactions := m.Find(topic.TransactionState)
	_, groups := m.Find(topic.ConsumerOffsets)
	if !transactions && !groups {
		return m, false
	}
	return m.WithLost(func(t *Topic) bool {
		return t.Lost || t.Durability(standard) == log.DurabilityOS
	})
}

// Durability returns the level of a topic. standard is that of the store.
func (t *Topic) Durability(standard log.Durability) log.Durability {
	if t.Config != nil && t.Config.Durability != log.DurabilityDefault {
		return t.Config.Durability
	}
	return standard
}

// EpochKey returns the name of a partition in the table of leader epochs.
func (m StoredPartition) EpochKey() leaderepoch.Key {
	return leaderepoch.Key{Partition: m.Partition, ID: m.Topic.ID}
}

// EpochKey returns the name of a partition of the manifest in the table of leader epochs.
func (m *Manifest) EpochKey(tp topic.Partition) leaderepoch.Key {
	k := leaderepoch.Key{Partition: tp}
	if i, found := m.Find(tp.Topic); found {
		k.ID = m.Topics[i].ID
	}
	return k
}

// LoseRecords makes partitions begin a new leader epoch at the next opening, and removes ReceiptFile. Call it
// before their files change.
func (d *Dir) LoseRecords(list []topic.Partition) error {
	if len(list) == 0 {
		return nil
	}
	if err := RemoveFile(d.FS, filepath.Join(d.Path, ReceiptFile)); err != nil {
		return err
	}
	keys := make([]leaderepoch.Key, len(list))
	for i, tp := range list {
		keys[i] = d.Manifest.EpochKey(tp)
	}
	return leaderepoch.Lose(d.FS, d.Path, keys)
}

// LoseAllRecords is LoseRecords for every partition that has a directory.
func (d *Dir) LoseAllRecords() error {
	entries, err := d.FS.ReadDir(d.Path)
	if err != nil {
		return err
	}
	dirs, _ := listPartitions(d.FS, d.Path, entries)
	list := make([]topic.Partition, len(dirs))
	for i, p := range dirs {
		list[i] = p.Partition
	}
	return d.LoseRecords(list)
}
