package plant

// Bugs that show only with RunPipeline.
const (
	// PipelineEndsEarly: a pipeline does not wait for its last commits.
	PipelineEndsEarly Bug = "pipeline returns before its commits are durable"
	// WorkersUnfenced: the workers of a former call with more workers keep their ongoing transactions.
	WorkersUnfenced Bug = "surplus workers not fenced"
)

// Pipelines lists these bugs.
var Pipelines = []Bug{PipelineEndsEarly, WorkersUnfenced}
