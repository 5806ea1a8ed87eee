package catalog

import "github.com/oncelog/oncelog/internal/partition/producerstate"

// ProducerLimit returns the limit of the producer entries in all partitions. It has no maximum until a broker sets one.
func (c *Catalog) ProducerLimit() *producerstate.Limit { return &c.producers }
