package txn

import (
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/log"
)

// plantWallClock is the bug plant.WallClock.
func (c *Coordinator) plantWallClock() {
	now := c.now()
	c.each(func(e *entry) {
		if e.t.State == Ongoing && e.t.StartMs+int64(e.t.TimeoutMs) < now {
			e.t.due = 1
			c.scheduleAt(e, 1)
		}
	})
}

// plantAborts reports whether a bug aborts a prepared transaction for a reason.
func plantAborts(why EventKind) bool {
	switch why {
	case EventTimedOut:
		return plant.Is(plant.PreparedTimesOut)
	case EventTorn:
		return plant.Is(plant.PreparedTorn)
	}
	return plant.Is(plant.PreparedFenced) || plant.Is(plant.PreparedUnguarded)
}

// plantMarkers is the bug plant.MarkerEarly: the markers of a decision that is not
// published yet.
func (c *Coordinator) plantMarkers(t *Transaction) {
	for _, tp := range t.Partitions {
		if l, err := c.p.Partition(tp); err == nil {
			m := batch.Marker{Producer: t.Producer, Commit: true, Timestamp: c.now()}
			_, _ = l.AppendMarker(c.background, m, log.MarkerOptions{TV2: t.ClientVersion == 2, NoWait: true})
		}
	}
}
