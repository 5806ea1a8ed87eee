package catalog

import (
	"errors"
	"maps"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/leaderepoch"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// process has the epochs that the stores of this process began by the machine's clock.
var process leaderepoch.Process

// readEpochs reads the table of leader epochs. It keeps the entries of the members only.
func (c *Catalog) readEpochs(members []datadir.Member) error {
	filed, err := leaderepoch.Read(c.fs, c.dir)
	damaged := errors.Is(err, leaderepoch.ErrDamaged)
	if damaged {
		c.event(Event{Kind: storage.EventCheckpointBad, File: filepath.Join(c.dir, leaderepoch.File), Err: err})
	} else if err != nil {
		return err
	}
	c.epochs = leaderepoch.Table{}
	for _, m := range members {
		if e, found := filed[m.EpochKey()]; found {
			c.epochs[m.EpochKey()] = e
		} else if damaged {
			c.epochs.Require(m.EpochKey(), leaderepoch.NeedRestored)
		}
	}
	return nil
}

// beginEpochAgain is beginEpochs for a log that is reopened. Readers have seen the offsets below
// visible. The caller holds changeMu.
func (c *Catalog) beginEpochAgain(m datadir.Member, l *log.Log, visible int64) error {
	next := maps.Clone(c.epochs)
	if l.Frontiers().LogEnd < visible {
		next.Require(m.EpochKey(), leaderepoch.NeedLost)
	}
	c.beginEpoch(next, m, l, c.epochByClock())
	return c.recordEpochs(next)
}

// beginEpoch decides on the epoch of one log, and updates its entry in next.
func (c *Catalog) beginEpoch(next leaderepoch.Table, m datadir.Member, l *log.Log, byClock int32) {
	if c.elected() {
		return
	}
	// Kafka's controller counts the epochs of its topics, and continues with its own number when it
	// gets the directory back. An epoch by the clock would be far above that.
	if m.Topic.Foreign {
		byClock = 0
	}
	e := next[m.EpochKey()]
	if e.Need == leaderepoch.NeedLost && !c.o.ReadOnly {
		c.shortened.Store(m.Partition, own(l).Found().End)
	}
	if now := e.Opened(own(l).Found(), byClock); now != e && !c.o.ReadOnly {
		e, next[m.EpochKey()] = now, now
		if c.o.machineClock {
			process.Began(e.Epoch, c.o.Log.Now())
		}
	}
	awaitEpoch(l, e)
}

// elected reports whether the leader epochs come from elections.
func (c *Catalog) elected() bool { return c.o.Log.Replicated || c.o.Node.Lock != nil }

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
	if c.o.ReadOnly || c.elected() || maps.Equal(next, c.epochs) {
		return nil
	}
	if err := next.Write(c.fs, c.dir); err != nil {
		return err
	}
	c.epochs = next
	return nil
}
