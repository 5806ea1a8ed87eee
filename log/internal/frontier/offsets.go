package frontier

// Kind identifies one of the Offsets.
type Kind uint8

// The values are those of the exported type log.Frontier, so they must not change.
const (
	LogStart Kind = iota
	LastStable
	HighWatermark
	LogEnd
	Durable
)

// Offsets is a copy of all frontiers. It converts to log.Frontiers.
type Offsets struct{ LogStart, LastStable, HighWatermark, LogEnd, Durable int64 }

// Of returns one of the offsets.
func (o Offsets) Of(kind Kind) int64 {
	switch kind {
	case LogStart:
		return o.LogStart
	case LastStable:
		return o.LastStable
	case HighWatermark:
		return o.HighWatermark
	case LogEnd:
		return o.LogEnd
	default:
		return o.Durable
	}
}

// Position is a place in a log.
type Position struct {
	Segment int64 // the base offset of a segment
	Pos     int64 // a byte of that segment
	Next    int64 // the offset of the batch that begins there
}

// Now returns the frontiers. Their order is right even if they move meanwhile. It takes no lock, unless it meets a
// truncation.
func (f *Frontiers) Now() Offsets {
	jumps := f.jumps.Load()
	now := f.load()
	if jumps%2 == 0 && f.jumps.Load() == jumps {
		return now
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.load()
}

// load loads the last stable offset before the high watermark, and that before the log end, so that their order
// is right while they rise.
func (f *Frontiers) load() Offsets {
	var now Offsets
	now.LogStart = f.logStart.Load()
	now.LastStable = f.lastStable.Load()
	now.Durable = f.durable.Load()
	now.HighWatermark = f.highWatermark.Load()
	now.LogEnd = f.logEnd.Load()
	return now
}

// HasReached reports whether the records before end are visible, and with durable also on the disk.
func (f *Frontiers) HasReached(end int64, durable bool) bool {
	return f.highWatermark.Load() >= end && (!durable || f.durable.Load() >= end)
}

// LogStart returns the first offset that may be read.
func (f *Frontiers) LogStart() int64 { return f.logStart.Load() }

// LastStable returns the offset at which read_committed stops.
func (f *Frontiers) LastStable() int64 { return f.lastStable.Load() }

// HighWatermark returns the offset at which every reader stops.
func (f *Frontiers) HighWatermark() int64 { return f.highWatermark.Load() }

// LogEnd returns the offset of the next append.
func (f *Frontiers) LogEnd() int64 { return f.logEnd.Load() }

// Durable returns the offset below which everything is on the disk.
func (f *Frontiers) Durable() int64 { return f.durable.Load() }
