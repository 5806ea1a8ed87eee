package catalog

import (
	"errors"
	"maps"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/leaderepoch"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/log"
)

// process has the epochs that the stores of this process began by the machine's clock.
var process leaderepoch.Process

// epochKey returns the name of a partition in the table of leader epochs.
func (m member) epochKey() leaderepoch.Key {
	return leaderepoch.Key{Partition: m.partition, ID: m.topic.id}
}

// epochKey returns the name of a partition of the manifest in the table of leader epochs.
func (m *manifest) epochKey(tp topic.Partition) leaderepoch.Key {
	k := leaderepoch.Key{Partition: tp}
	if i, found := m.find(tp.Topic); found {
		k.ID = m.topics[i].id
	}
	return k
}

// readEpochs reads the table of leader epochs. It keeps the entries of the members only.
func (c *Catalog) readEpochs(members []member) error {
	filed, err := leaderepoch.Read(c.fs, c.dir)
	damaged := errors.Is(err, leaderepoch.ErrDamaged)
	if damaged {
		c.event(Event{Kind: EventCheckpointBad, File: filepath.Join(c.dir, leaderepoch.File), Err: err})
	} else if err != nil {
		return err
	}
	c.epochs = leaderepoch.Table{}
	for _, m := range members {
		if e, found := filed[m.epochKey()]; found {
			c.epochs[m.epochKey()] = e
		} else if damaged {
			c.epochs.Require(m.epochKey(), leaderepoch.NeedRestored)
		}
	}
	return nil
}

// beginEpochs gives the loaded logs their leader epochs, and new ones where offsets may be given
// out again. It comes before recovery, which removes the signs of a loss. A read-only store
// begins none: it cannot tell a running store from one that has crashed.
func (c *Catalog) beginEpochs(s *survey) error {
	next, byClock := maps.Clone(c.epochs), c.epochByClock()
	for _, m := range s.members {
		if s.restarted && m.topic.durability(s.standard) == log.DurabilityOS && !(plant.Enabled && plant.Is(plant.LeaderEpochKept)) {
			next.Require(m.epochKey(), leaderepoch.NeedLost)
		}
		if p := c.partitionMap.find(m.partition); p.log != nil {
			c.beginEpoch(next, m, p.log, byClock)
		} else if p.around != nil {
			awaitEpoch(p.around, next[m.epochKey()])
		}
	}
	return c.recordEpochs(next)
}

// beginEpochAgain is beginEpochs for a log that is reopened. Readers have seen the offsets below
// visible. The caller holds changeMu.
func (c *Catalog) beginEpochAgain(m member, l *log.Log, visible int64) error {
	next := maps.Clone(c.epochs)
	if l.Frontiers().LogEnd < visible {
		next.Require(m.epochKey(), leaderepoch.NeedLost)
	}
	c.beginEpoch(next, m, l, c.epochByClock())
	return c.recordEpochs(next)
}

// beginEpoch decides on the epoch of one log, and updates its entry in next.
func (c *Catalog) beginEpoch(next leaderepoch.Table, m member, l *log.Log, byClock int32) {
	if c.o.Log.Replicated { // the caller elects the leaders
		return
	}
	// Kafka's controller counts the epochs of its topics, and continues with its own number when it
	// gets the directory back. An epoch by the clock would be far above that.
	if m.topic.foreign {
		byClock = 0
	}
	e := next[m.epochKey()]
	if now := e.Opened(own(l).Found(), byClock); now != e && !c.o.ReadOnly {
		e, next[m.epochKey()] = now, now
		if c.o.machineClock {
			process.Began(e.Epoch, c.o.Log.Now())
		}
	}
	awaitEpoch(l, e)
}

// awaitEpoch gives a log the epoch of its entry, if no batch has it yet.
func awaitEpoch(l *log.Log, e leaderepoch.Entry) {
	if e.Awaits(own(l).Found()) {
		own(l).AwaitEpoch(e.Epoch)
	}
}

// epochByClock returns the least epoch for the partitions of a copy.
func (c *Catalog) epochByClock() int32 {
	if c.o.machineClock {
		return process.ByClock(c.o.Log.Now())
	}
	return leaderepoch.ByClock(c.o.Log.Now())
}

// recordEpochs makes a table durable if it has changed.
func (c *Catalog) recordEpochs(next leaderepoch.Table) error {
	if c.o.ReadOnly || c.o.Log.Replicated || maps.Equal(next, c.epochs) {
		return nil
	}
	if err := next.Write(c.fs, c.dir); err != nil {
		return err
	}
	c.epochs = next
	return nil
}

// copiedEpochs returns the table of a copy, in which every partition begins a new epoch. The
// caller holds changeMu.
func (c *Catalog) copiedEpochs(members []*partition) leaderepoch.Table {
	copied := leaderepoch.Table{}
	for _, p := range members {
		k := c.manifest.epochKey(p.Partition)
		copied[k] = c.epochs[k]
		copied.Require(k, leaderepoch.NeedRestored)
	}
	return copied
}

// loseRecords makes partitions begin a new epoch at the next opening. Call it before their files
// change.
func (c *Catalog) loseRecords(list []topic.Partition) error {
	keys := make([]leaderepoch.Key, len(list))
	for i, tp := range list {
		keys[i] = c.manifest.epochKey(tp)
	}
	return leaderepoch.Lose(c.fs, c.dir, keys)
}

// loseAllRecords is loseRecords for every partition that has a directory.
func (c *Catalog) loseAllRecords() error {
	dirs, _, err := listPartitions(c.fs, c.dir)
	if err != nil {
		return err
	}
	list := make([]topic.Partition, len(dirs))
	for i, d := range dirs {
		list[i] = d.partition
	}
	return c.loseRecords(list)
}
