package layout

// The names at the root. docs/reference/file-formats.md says where each format is described.
//
// A file whose name begins with KeysPrefix has the JSON Web Key Set of an identity provider, unchanged. The rest of its
// name is the listener's position among those that accept tokens, and the first 16 hexadecimal digits of the URL's
// SHA-256.
const (
	Lock           = ".lock"
	CleanShutdown  = ".kafka_cleanshutdown"
	RecoveryPoints = "recovery-point-offset-checkpoint"
	LogStarts      = "log-start-offset-checkpoint"
	HighWatermarks = "replication-offset-checkpoint"
	CleanerOffsets = "cleaner-offset-checkpoint"
	Meta           = "meta.properties"
	Bootstrap      = "bootstrap.checkpoint"
	MetadataLog    = "__cluster_metadata-0"
	Manifest       = "oncelog.manifest"
	Revision       = "oncelog.revision"
	Boot           = "oncelog.boot"
	Clock          = "oncelog.clock"
	CleanerMark    = "oncelog.cleaner"
	Epochs         = "oncelog.epochs"
	Receipt        = "oncelog.point"
	Journal        = "oncelog.journal"
	Rescue         = "oncelog.rescue"
	Tail           = "oncelog.tail"
	TailRecovered  = "oncelog.tail.recovered"
	Refused        = "oncelog.refused"
	Reserve        = "oncelog.reserve"
	Spool          = "oncelog.spool"
	Torn           = "oncelog.torn"
	Raft           = "oncelog.raft"
	Replaced       = "oncelog.replaced"
	Incoming       = "oncelog.incoming"
	Discarded      = "oncelog.discarded"
	Verified       = "oncelog.verified"
	Applied        = "oncelog.applied"
	Node           = "oncelog.node"
	Detaching      = "oncelog.node.detaching"
	Failover       = "oncelog.failover"
	Receiving      = "oncelog.receiving"
)

// Goal is the name of a file in the directory Replaced.
const Goal = "oncelog.goal"

// The names in the directory of a partition.
const (
	LeaderEpochs = "leader-epoch-checkpoint"
	Metadata     = "partition.metadata"
	Compacted    = "oncelog.compacted"
	Idle         = "oncelog.idle"
	Next         = "oncelog.next"
	Cleaned      = "oncelog.cleaned"
	LogPoints    = "oncelog.points"
	LogLock      = "oncelog.lock"
	LogSpare     = "oncelog.spare"
)

// The fixed parts of other names.
const (
	KeysPrefix   = "oncelog.jwks."
	RepairPrefix = "oncelog.repair."
	KeptSuffix   = ".kept"
	// TempSuffix ends the name of a file that is being written, and will be renamed.
	TempSuffix = ".tmp"
)

// Keys is the name of the row for the files that begin with KeysPrefix.
const Keys = KeysPrefix + "<n>.<hash>"
