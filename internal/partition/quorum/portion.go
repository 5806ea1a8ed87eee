package quorum

// Portion is some frames of the next entries that follow each other in a segment. If the segment takes them at once,
// the Raft log needs only references to them.
type Portion struct {
	Path   string // of the segment
	Pos    int64  // of the first frame there
	Size   int64  // of all frames
	Frames []Frame
	// Store makes the frames durable at that place, where no reader sees them before they are committed. It then calls
	// stored, before the store can change them. It does not call stored if the segment cannot take them. It may wait for
	// the disk, and reads the frames until it returns.
	Store func(stored func())
}

// Frame is the batches of one frame of a run.
type Frame struct {
	Entry   int // of the entries, from 0 on
	At      int // position of the batches in that entry
	Batches []byte
}
