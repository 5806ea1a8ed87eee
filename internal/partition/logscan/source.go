package logscan

import (
	"io/fs"
	"math"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// SmallFileMax limits the size of checkpoints and other small files that are read whole.
// SnapshotMax is the limit for producer snapshots (some 20 million producers).
const (
	SmallFileMax = 64 << 20
	SnapshotMax  = 1 << 30
)

// KeptPrefix is the start of the name of the directory, inside that of a partition, in which a
// repair saves what it replaces or removes. The time in ms follows.
const KeptPrefix = layout.RepairPrefix

// Source describes a partition at rest: where it is, and what files outside of its directory say
// about it. Package datadir makes it for the partitions of a data directory.
type Source struct {
	FS        vfs.FS
	Dir       string
	Partition topic.Partition
	TopicID   [16]byte // in the journal and the write buffer

	Clean  bool // the log was closed cleanly: all of it is on the device
	Points storage.Points
	Gaps   Gaps

	// Entries has what was just found in Dir, so that a Plan need not read it again; may be nil.
	Entries []fs.DirEntry

	// Pieces has the parts of the log that are in the journal and the write buffer; see Overlay.
	Pieces []wal.Piece
	// References has the large batches that the journal refers to.
	References []storage.Reference
	// Journaled is set if, after an unclean stop, the journal alone determines the log end:
	// JournalEnd or the recovery point, whichever is later.
	Journaled  bool
	JournalEnd int64
	// Reached is an offset that the log is known to have reached, although later batches count too; 0:
	// unknown.
	Reached int64
	// RunDropped is set if the last run of the journal is incomplete.
	RunDropped bool
	// Member is set in a member of a cluster. Its points have a checksum, so a log that ends before
	// them is damaged. What follows them is in the cluster's log or was never acknowledged, so it is
	// cut without a copy.
	Member bool

	hasOwnStart   bool  // The log has recorded its start itself; see UseOwnPoints.
	ownStart      int64 // The start in the log's own file, which has a checksum.
	isOwnUnclosed bool  // The last writer used the log on its own, and has not closed it.
}

// Durable returns the offset below which everything was on the device: the recovery point, or
// more than any offset if the log was closed cleanly.
func (s *Source) Durable() int64 {
	if s.Clean {
		return math.MaxInt64
	}
	return s.Points.RecoveryPoint
}

// Acknowledged returns the offset that a log must reach after an unclean stop, because the records below
// it were acknowledged as durable. It returns 0 if that is not known.
func (s *Source) Acknowledged() int64 {
	switch {
	case s.Clean:
		return 0
	case s.Journaled:
		return s.JournalEnd
	}
	return s.Reached
}

// Path returns the path of a file of the segment at base.
func (s *Source) Path(base int64, k segment.Kind) string {
	return filepath.Join(s.Dir, segment.FileName(base, k))
}

func (s *Source) logPath(base int64) string { return s.Path(base, segment.KindLog) }

// list lists the directory. Pieces may add files to it.
func (s *Source) list() (*segment.Listing, error) {
	if s.Entries == nil || len(s.Pieces) > 0 {
		return segment.List(s.FS, s.Dir)
	}
	return segment.ListEntries(s.FS, s.Dir, s.Entries)
}
