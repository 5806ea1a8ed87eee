package catalog

import (
	"github.com/oncelog/oncelog/internal/partition/eventlog"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// Event is something that an operator or the embedding program may want to know.
type Event = storage.Event

// logEvent passes on an event of a log, which has already written it to the logger.
func (c *Catalog) logEvent(e log.Event) {
	if c.member != nil && e.Kind == log.EventLatched { // opening again cuts the log, and its entries are applied again
		_ = c.member.fail(e.Err)
	}
	if c.o.Events == nil {
		return
	}
	c.o.Events(Event{Kind: storage.EventKind(e.Kind), Partition: e.Partition, File: e.File, From: e.From, To: e.To,
		Bytes: e.Bytes, Count: e.Count, ValidAfter: e.ValidAfter, Unacknowledged: e.Unacknowledged, Err: e.Err})
}

// Report reports an event on behalf of a package that uses the catalog.
func (c *Catalog) Report(e Event) { c.event(e) }

// event calls Options.Events and writes to the logger. The caller may hold no lock except
// changeMu.
func (c *Catalog) event(e Event) {
	eventlog.Write(c.o.Log.Logger, e)
	if c.o.Events != nil {
		c.o.Events(e)
	}
	// The cleaner and retention read segments without Log.Read.
	if (e.Kind == storage.EventCompactionFailed || e.Kind == storage.EventMaintenanceFailed) && e.Partition.Topic != "" {
		c.member.ReadFailed(e.Partition, e.Err)
	}
}
