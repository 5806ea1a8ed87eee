package plant

// Bugs that show only with RunPipeline.
const (
	// PipelineEndsEarly: a pipeline does not wait for its last commits.
	PipelineEndsEarly Bug = "pipeline returns before its commits are durable"
	// WorkersUnfenced: the workers of a former call with more workers keep their ongoing transactions.
	WorkersUnfenced Bug = "surplus workers not fenced"
	// FlushAfterFailure: after a failed handler, Flush sends what that handler has collected, without its offset.
	FlushAfterFailure Bug = "Flush commits the work of a failed handler"
	// TickPassesOngoing: Tick does not wait for the ongoing transactions in the input.
	TickPassesOngoing Bug = "Tick is ahead of ongoing transactions"
	// MoreTopicsUnfollowed: a running pipeline does not read the partitions that are added to its further inputs.
	MoreTopicsUnfollowed Bug = "added partitions of MoreTopics are not read"
	// TableForgetsAtCommit: a table loses a commit that comes while another transaction is ongoing in its partition.
	TableForgetsAtCommit Bug = "changes of a table forgotten at the commit"
	// TableReadsUncommitted: the index of a table takes the records of aborted and ongoing transactions.
	TableReadsUncommitted Bug = "table reads uncommitted records"
	// TableDoesNotRetry: a lookup whose record the cleaner has just replaced returns no value.
	TableDoesNotRetry Bug = "lookup not repeated after compaction"
)

// Pipelines lists these bugs.
var Pipelines = []Bug{
	PipelineEndsEarly, WorkersUnfenced, FlushAfterFailure, TickPassesOngoing, MoreTopicsUnfollowed,
	TableForgetsAtCommit, TableReadsUncommitted, TableDoesNotRetry,
}
