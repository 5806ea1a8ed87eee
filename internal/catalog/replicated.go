package catalog

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/kraft"
	"github.com/oncelog/oncelog/log/storage"
)

// warnReplicated reports partitions of this directory that have replicas on other brokers,
// according to Kafka's metadata, if that is here. Kafka compares replicas by offset and leader
// epoch, and does not notice records that only one of them has.
func (c *Catalog) warnReplicated() {
	if c.member != nil {
		return
	}
	e := Event{Kind: storage.EventReplicated, File: filepath.Join(c.metadataDir(), kraft.Dir)}
	list, err := kraft.ReadReplicated(c.fs, c.metadataDir())
	if err != nil {
		e.Err = fmt.Errorf("whether partitions have replicas on other brokers is not known: %w", err)
		c.event(e)
		return
	}
	list = slices.DeleteFunc(list, func(r kraft.Replicated) bool {
		_, err := c.Partition(r.Partition)
		return err != nil
	})
	if e.Count = len(list); e.Count == 0 {
		return
	}
	e.Err = fmt.Errorf("%d partitions have replicas on other brokers (%s has %d): records that are appended here are missing there, and Kafka does not notice; "+
		"write through the brokers, or reduce the topics to one replica first", e.Count, list[0].Partition, list[0].Replicas)
	c.event(e)
}
