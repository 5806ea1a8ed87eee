package catalog

import (
	"testing"
	"time"
)

// TestReconfigure_HoldsRetention: nothing is removed by a stored retention before the owner has had
// the chance to change it.
func TestReconfigure_HoldsRetention(t *testing.T) {
	o := on(newMem(t))
	o.Manual, o.HoldRetention = true, true
	c := mustOpen(t, o)
	for _, name := range []string{"raised", "short"} {
		mustCreate(t, c, name, TopicConfig{Cleanup: CleanupDelete, RetentionBytes: 1, RetentionAge: time.Millisecond})
		mustAppend(t, c, at(name, 0), "old")
	}
	c.retain(t.Context())
	if err := c.Reconfigure(t.Context(), Reconfiguration{Topics: map[string]TopicConfig{"raised": {Cleanup: CleanupDelete}}, Applied: func() {}}); err != nil {
		t.Fatal(err)
	}
	c.retain(t.Context())
	if raised, short := values(t, c, at("raised", 0)), values(t, c, at("short", 0)); len(raised) != 1 || len(short) != 0 {
		t.Errorf("the topics have %q and %q", raised, short)
	}
}
