package catalog

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog/log"
)

func TestCheckpoint_IsRepeatedIfItOvertookTheJournal(t *testing.T) {
	o := on(newMem(t))
	o.Manual, o.CheckpointBytes = true, 1
	c := mustOpen(t, o)
	mustCreate(t, c, "t", TopicConfig{Durability: log.DurabilityFsync})
	l, err := c.Partition(at("t", 0))
	if err == nil {
		_, err = l.Append(t.Context(), record("last"), log.AppendOptions{NoWait: true})
	}
	if err != nil {
		t.Fatal(err)
	}
	m := newMaintenance(c)
	m.checkpointDue(time.Now())
	c.runQueues()
	m.checkpointDue(time.Now())
	if got := c.checkpoints.Get(at("t", 0)).RecoveryPoint; got != 1 {
		t.Errorf("the recovery point is %d, want 1", got)
	}
	if m.checkpointDue(time.Now()) {
		t.Error("the loop is still busy")
	}
}
