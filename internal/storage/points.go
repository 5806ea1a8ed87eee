package storage

// Points has the offsets of a partition that are stored outside of its directory, in Kafka's
// checkpoint files.
type Points struct {
	RecoveryPoint int64 // everything below is on the disk
	LogStart      int64
	HighWatermark int64
	// Listed is set if the log start is in its checkpoint file. Kafka omits a log start that
	// equals the start of the first segment, unless the topic has tiered storage. Then the
	// segments from the log start on may be in the remote store only.
	Listed bool
}

// Reference is a large batch that the commit journal refers to.
type Reference struct {
	Segment int64 // base offset
	Pos     int64 // byte position
	First   int64 // base offset of the batch
	CRC     uint32
}
