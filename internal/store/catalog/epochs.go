package catalog

import (
	"errors"
	"maps"
	"path/filepath"
	"sync"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/leaderepoch"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// leaderEpochs decides when a partition begins a new leader epoch, and stores the decisions.
//
// A partition writes the new epoch to its own files with its next batch. Until then, BeginEpoch and
// AppendReplica of package log may replace it with a lower one.
type leaderEpochs struct {
	o      *Options
	fs     vfs.FS
	report func(Event)

	durable   leaderepoch.Table // guarded by Catalog.changeMu
	isOfCopy  bool              // the file was that of a copy which has never been opened
	shortened sync.Map          // log ends by topic.Partition; see Catalog.TakeShortened
}

// process has the epochs that the stores of this process began by the machine's clock.
var process leaderepoch.Process

// read reads the table of leader epochs. It keeps the entries of these partitions only.
func (t *leaderEpochs) read(members []datadir.StoredPartition) error {
	filed, err := leaderepoch.Read(t.fs, t.o.Dir)
	damaged := errors.Is(err, leaderepoch.ErrDamaged)
	if damaged {
		t.report(Event{Kind: storage.EventCheckpointBad, File: filepath.Join(t.o.Dir, leaderepoch.File), Err: err})
	} else if err != nil {
		return err
	}
	t.durable = leaderepoch.Table{}
	t.isOfCopy = len(members) > 0
	for _, m := range members {
		t.isOfCopy = t.isOfCopy && filed[m.EpochKey()].Need == leaderepoch.NeedRestored
		if e, found := filed[m.EpochKey()]; found {
			t.durable[m.EpochKey()] = e
		} else if damaged {
			t.durable.Require(m.EpochKey(), leaderepoch.NeedRestored)
		}
	}
	return nil
}

// beginAgain gives a reopened log its epoch. Readers have seen the offsets below
// visible. The caller holds changeMu.
func (t *leaderEpochs) beginAgain(m datadir.StoredPartition, l *log.Log, visible int64) error {
	next := maps.Clone(t.durable)
	if l.Frontiers().LogEnd < visible {
		next.Require(m.EpochKey(), leaderepoch.NeedLost)
	}
	t.begin(next, m, l, t.byClock())
	return t.record(next)
}

// begin decides on the epoch of one log, and updates its entry in next.
func (t *leaderEpochs) begin(next leaderepoch.Table, m datadir.StoredPartition, l *log.Log, byClock int32) {
	if t.elected() {
		return
	}
	// Kafka's controller counts the epochs of its topics, and continues with its own number when it
	// gets the directory back. An epoch by the clock would be far above that.
	if m.Topic.Foreign {
		byClock = 0
	}
	e := next[m.EpochKey()]
	if e.Need == leaderepoch.NeedLost && !t.o.ReadOnly {
		t.shortened.Store(m.Partition, owner.Inside(l).Found().End)
	}
	if now := e.Opened(owner.Inside(l).Found(), byClock); now != e && !t.o.ReadOnly {
		e, next[m.EpochKey()] = now, now
		if t.o.machineClock {
			process.Began(e.Epoch, t.o.Log.Now())
		}
	}
	awaitEpoch(l, e)
}

// elected reports whether the leader epochs come from elections.
func (t *leaderEpochs) elected() bool { return t.o.Log.Replicated || t.o.Node.Lock != nil }

// awaitEpoch gives a log the epoch of its entry, if no batch has it yet.
func awaitEpoch(l *log.Log, e leaderepoch.Entry) {
	if e.Awaits(owner.Inside(l).Found()) {
		owner.Inside(l).AwaitEpoch(e.Epoch)
	}
}

// byClock returns the least epoch for the partitions of a copy.
func (t *leaderEpochs) byClock() int32 {
	if t.o.machineClock {
		return process.ByClock(t.o.Log.Now())
	}
	return leaderepoch.ByClock(t.o.Log.Now())
}

// record makes a table durable if it has changed.
func (t *leaderEpochs) record(next leaderepoch.Table) error {
	if t.o.ReadOnly || t.elected() || maps.Equal(next, t.durable) {
		return nil
	}
	if err := next.Write(t.fs, t.o.Dir); err != nil {
		return err
	}
	t.durable = next
	return nil
}

// forCopy returns the table of a copy, in which every partition begins a new epoch. m is
// the manifest of the copy: that of a read-only store lacks the topics that were only found. The
// caller holds changeMu.
func (t *leaderEpochs) forCopy(m *datadir.Manifest, members []*partition) leaderepoch.Table {
	copied := leaderepoch.Table{}
	for _, p := range members {
		k := m.EpochKey(p.Partition)
		copied[k] = t.durable[k]
		copied.Require(k, leaderepoch.NeedRestored)
	}
	return copied
}
