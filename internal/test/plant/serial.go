package plant

// Bugs that show only if several transactions use the same keys of tables.
const (
	// CheckIgnoresVersions: the check of a transaction does not notice that a key has a newer record.
	CheckIgnoresVersions Bug = "check ignores versions"
	// CheckIgnoresKeysOnlyRead: a transaction that puts something commits although a key that it has only read has changed.
	CheckIgnoresKeysOnlyRead Bug = "check ignores keys that are only read"
	// CheckIgnoresAbsentKeys: the check does not notice that a key which was absent has got a value.
	CheckIgnoresAbsentKeys Bug = "check ignores absent keys"
	// CheckIgnoresOngoing: the check passes over the records of other ongoing transactions.
	CheckIgnoresOngoing Bug = "check ignores ongoing transactions"
	// CheckOnlyBeforeAppend: a worker's transaction is not checked again after its append.
	CheckOnlyBeforeAppend Bug = "worker checks only before its append"
	// OutdatedErrorReturned: Transact returns the error of its function without a check of what that has read.
	OutdatedErrorReturned Bug = "error from outdated values returned"
	// ReplaySkipsRecord: a worker that loses just as it has taken the next record skips that record.
	ReplaySkipsRecord Bug = "replay skips a record"
	// ReadBeforeFlush: a transaction returns before the commits that it has read are flushed.
	ReadBeforeFlush Bug = "transaction does not wait for the flush of what it has read"
	// LookupBeforeFlush: Table.Get and Table.Each return a value before its commit is flushed.
	LookupBeforeFlush Bug = "lookup does not wait for the flush"
	// LookupMissesHidden: a lookup does not read the newest commits while its table has an ongoing transaction.
	LookupMissesHidden Bug = "lookup misses a commit that has returned"
	// ReadingPipelineUnchecked: the transaction of a pipeline is not checked unless it puts something.
	ReadingPipelineUnchecked Bug = "pipeline that only reads is not checked"
	// JoinIgnoresPipelines: a key that another pipeline puts is no conflict in a table that a pipeline only reads.
	JoinIgnoresPipelines Bug = "join ignores other pipelines"
	// JoinMissesCommitting: a join does not notice a writer that was committing the key when it read it.
	JoinMissesCommitting Bug = "join misses a writer that is committing"
	// PutForgetsLookup: a key that a transaction has looked up does not count as read when it puts the key.
	PutForgetsLookup Bug = "put forgets the lookup"
)

// Ledgers lists these bugs.
var Ledgers = []Bug{
	CheckIgnoresVersions, CheckIgnoresKeysOnlyRead, CheckIgnoresAbsentKeys, CheckIgnoresOngoing, CheckOnlyBeforeAppend,
	OutdatedErrorReturned, ReplaySkipsRecord, ReadBeforeFlush, LookupBeforeFlush, LookupMissesHidden,
	ReadingPipelineUnchecked, JoinIgnoresPipelines, JoinMissesCommitting, PutForgetsLookup,
}
