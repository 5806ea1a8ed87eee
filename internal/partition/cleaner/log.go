package cleaner

import (
	"context"
	"errors"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// ErrNotCompacted reports that a topic may not be compacted. The text that wraps it says why.
var ErrNotCompacted = errors.New("the topic is not compacted")

// Log is what the cleaner needs of a log. Package log implements it. Values are comparable, and
// equal for the same open log. A method returns segment.ErrGone if segments were removed meanwhile.
type Log interface {
	// State describes the log. It takes no lock.
	State() (State, error)
	// Secure makes everything below the high watermark durable, and returns a State in which no
	// crash or truncation changes anything below End.
	Secure(ctx context.Context) (State, error)
	// SecureFirst does the same as Secure for the first segment only.
	SecureFirst(ctx context.Context) (State, error)
	// Prepare durably allows the replacement of the segments below end, the base of a segment. It
	// returns the producers that a crash can bring back. With dry it only returns the present ones.
	Prepare(ctx context.Context, end int64, dry bool) ([]storage.ProducerInfo, error)
	// MarkRewritten durably records that the batches below end may differ from those that were appended.
	MarkRewritten(ctx context.Context, end int64) error
	// Progress returns the bytes of the last SetProgress, or none.
	Progress() ([]byte, error)
	// SetProgress durably stores up to ProgressBytesMax bytes. A copy of the log does not get them.
	SetProgress(ctx context.Context, b []byte) error
	// Aborted returns the aborted transactions that overlap [from, upper).
	Aborted(from, upper int64) ([]index.AbortedTxn, error)
	// CheckGap returns an error unless compaction explains that the offsets from from to the
	// segment s have no batch.
	CheckGap(from int64, s *segment.Segment) error
	// CheckEpoch returns an error if readers refuse a stored batch for its leader epoch.
	CheckEpoch(b batch.Batch) error
	// Modified returns when the file of a segment was last appended to.
	Modified(s *segment.Segment) (time.Time, error)
	// RenewStrayTimes sets that time to the present for each segment in which it is stray.
	RenewStrayTimes(cutoff clock.Cutoff)
	// Flushes returns a number that changes whenever appends to any log of the store are flushed.
	Flushes() int64
	// AppendedBytes returns the number of bytes that were appended since the log was opened. It takes no lock.
	AppendedBytes() int64
	// Roll begins a new segment, unless the active one is empty.
	Roll() error
	// Shortfall returns how many more bytes must be free for a replacement of a size, or 0 if it may fit.
	Shortfall(bytes int64) int64
	// TryAllocate allocates the space for a replacement and frees it again. It returns segment.ErrNoSpace
	// if there is not enough. No other replacement may be unfinished.
	TryAllocate(ctx context.Context, base, bytes int64) error
	// Create begins a replacement. It must be passed to Replace, or be followed by Discard.
	Create(ctx context.Context, base int64) (*segment.Cleaned, error)
	// Replace replaces consecutive segments by finished ones with the same offsets. The space of
	// the old ones may become free later, at the latest when Shortfall needs it.
	Replace(ctx context.Context, old []*segment.Segment, cleaned []*segment.Cleaned) error
	// Discard removes the files of replacements that will not be used.
	Discard() error
}

// State is a log at one moment.
type State struct {
	Segments []*segment.Segment // all, ascending; the last is the active one
	Stable   int64              // the last stable offset
	End      int64              // the high watermark
	// Known is the highest offset up to which the log can have been cleaned. A higher one in the
	// checkpoint is from before the log lost its end.
	Known int64
	// Rewritten is the offset below which segments may have been replaced.
	Rewritten int64

	RetentionAge       time.Duration // 0: retention has no age limit
	SegmentBytes       int64
	IndexIntervalBytes int
	IndexBytesMax      int
}

// sealedEnd returns the end of the segments that take no appends and lie below End.
func (s *State) sealedEnd() int64 {
	i := len(s.Segments) - 1
	for i > 0 && s.Segments[i].Base > s.End {
		i--
	}
	return s.Segments[i].Base
}

// endOf returns the offset at which the i-th segment ends.
func (s *State) endOf(i int) int64 {
	if i+1 < len(s.Segments) {
		return s.Segments[i+1].Base
	}
	return max(s.End, s.Segments[i].Base)
}

// below returns the number of segments that begin below an offset.
func (s *State) below(offset int64) (n int) {
	for n < len(s.Segments) && s.Segments[n].Base < offset {
		n++
	}
	return n
}

// bytes estimates the size of the offsets [from, to). It is exact for whole segments.
func (s *State) bytes(from, to int64) (sum int64) {
	for i, seg := range s.Segments {
		end := s.endOf(i)
		if n := min(end, to) - max(seg.Base, from); n > 0 {
			sum += max(int64(float64(seg.Size())*(float64(n)/float64(end-seg.Base))), min(seg.Size(), 1))
		}
	}
	return sum
}

// size returns the size of the first n segments.
func (s *State) size(n int) (sum int64) {
	for _, seg := range s.Segments[:n] {
		sum += seg.Size()
	}
	return sum
}
