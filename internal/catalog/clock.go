package catalog

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/clock"
	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/storage"
)

// ClockFile has the times in which the directory was in use, so that time during which no
// program had it open does not count as idle time.
const ClockFile = "oncelog.clock"

// clockInterval is how often ClockFile is written. After a crash, up to this much time in use
// may count as not in use.
const clockInterval = 10 * time.Minute

// clockSlack is how old ClockFile may be at a clean close: the clock ignores a gap of this
// length.
const clockSlack = time.Minute

// clockVersion is the version that is written. A file of another version is ignored.
const clockVersion = 1

// lived is the content of ClockFile. Losing it costs no data, but what is old may expire at
// once.
type lived struct {
	Version int          `json:"version"`
	Spans   []clock.Span `json:"spans"`
}

// resumeClock continues the clock for ages where the last program stopped.
func (c *Catalog) resumeClock() {
	spans, saved := c.readClock()
	if saved && len(spans) > 0 {
		c.spanSaved, c.savedAt = spans[len(spans)-1].From, spans[len(spans)-1].To
	}
	c.o.Log.Clock.Resume(spans)
	c.saveClockAfterGap() // writes the file if there is none
}

// readClock reads ClockFile. If there is none, saved is false and the spans are estimated.
func (c *Catalog) readClock() (spans []clock.Span, saved bool) {
	path := filepath.Join(c.dir, ClockFile)
	b, err := vfs.ReadFile(c.fs, path, datadir.RootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return c.usedBefore(), false
	}
	var l lived
	if err == nil {
		err = json.Unmarshal(b, &l)
	}
	if err == nil && l.Version != clockVersion {
		err = fmt.Errorf("version %d, want %d", l.Version, clockVersion)
	}
	if err != nil {
		c.event(Event{Kind: storage.EventCheckpointBad, File: path, Err: err})
		return c.usedBefore(), false
	}
	return l.Spans, true
}

// usedBefore returns when Kafka or an older release last used the directory, which is when it
// wrote the recovery points. It returns nil if that is not known. A node of a cluster learns
// it from the other nodes.
func (c *Catalog) usedBefore() []clock.Span {
	if c.o.Node.Member {
		return clock.UnknownPast()
	}
	info, err := c.fs.Stat(filepath.Join(c.dir, checkpoint.RecoveryPointFile))
	if err != nil {
		return nil
	}
	return []clock.Span{{From: math.MinInt64, To: info.ModTime().UnixMilli()}}
}

// closeClock writes ClockFile, unless it was written less than clockSlack ago.
func (c *Catalog) closeClock() {
	if c.saveClockAfterGap(); c.o.Log.Clock.Now()-c.savedAt > clockSlack.Milliseconds() {
		c.saveClock()
	}
}

// saveClockAfterGap writes ClockFile if there was a gap since it was written: otherwise the
// gap would not be known after a crash.
func (c *Catalog) saveClockAfterGap() {
	if c.o.Log.Clock.Since() != c.spanSaved {
		c.saveClock()
	}
}

// saveClock writes ClockFile. A failure is reported as an event and otherwise ignored.
func (c *Catalog) saveClock() {
	c.spanSaved, c.savedAt = c.o.Log.Clock.Since(), c.o.Log.Clock.Now()
	path := filepath.Join(c.dir, ClockFile)
	b, err := json.Marshal(lived{clockVersion, c.o.Log.Clock.Spans()})
	if err == nil {
		err = vfs.Replace(c.fs, path, append(b, '\n'))
	}
	if err != nil {
		c.event(Event{Kind: storage.EventMaintenanceFailed, File: path, Err: err})
	}
}
