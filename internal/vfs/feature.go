package vfs

import "sync/atomic"

// Feature is a system call or a property of a file system that the program can do without.
// The package comment lists what it does instead.
type Feature string

// The optional features of Linux.
const (
	FeatureFallocate     Feature = "fallocate"
	FeatureDirect        Feature = "O_DIRECT"
	FeatureSmallBlocks   Feature = "small-blocks" // the device takes direct writes of DirectAlign bytes
	FeatureExtents       Feature = "FIEMAP"
	FeatureEvict         Feature = "fadvise"
	FeatureSyncFileRange Feature = "sync_file_range"
	FeatureSyncfs        Feature = "syncfs"
	FeatureSeekHole      Feature = "SEEK_HOLE"
	FeatureWindows       Feature = "mmap" // of segments
	FeaturePopulate      Feature = "MADV_POPULATE_READ"
	FeatureSendfile      Feature = "sendfile"
	FeatureClone         Feature = "FICLONE"
	FeatureLink          Feature = "link"
	FeatureSetTime       Feature = "utimensat"
	FeatureBootID        Feature = "boot_id"
)

// Features lists all optional features.
var Features = []Feature{
	FeatureFallocate, FeatureDirect, FeatureSmallBlocks, FeatureExtents, FeatureEvict, FeatureSyncFileRange, FeatureSyncfs,
	FeatureSeekHole, FeatureWindows, FeaturePopulate, FeatureSendfile, FeatureClone, FeatureLink, FeatureSetTime, FeatureBootID,
}

var forcedMissing atomic.Pointer[[]Feature]

// ForceMissing makes the machine's file system behave as if the system lacked these features, in the
// whole process. A call without arguments restores the default. It is for tests.
func ForceMissing(features ...Feature) { forcedMissing.Store(&features) }
