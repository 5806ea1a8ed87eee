package catalog

import (
	"testing"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

func TestOpen_ReportsVolatileOnce(t *testing.T) {
	for _, durability := range []log.Durability{log.DurabilityFsync, log.DurabilityOS} {
		mem := newMem(t)
		mem.SetPlace(vfs.Place{Kind: vfs.PlaceVolatile, Name: "tmpfs"})
		var reported events
		o := on(mem)
		o.Events = reported.add
		c := mustOpen(t, o)
		if err := c.CreateTopic(t.Context(), "a", TopicConfig{Durability: durability}); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, c, at("a", 0), "x")
		mustClose(t, c)
		if got := reported.of(storage.EventVolatile); len(got) != 1 || got[0].File != "tmpfs" {
			t.Errorf("with %v durability: reported %v", durability, got)
		}
	}
}
