package plant

// Bugs that show only if a program wraps the file system.
const (
	// WrappedTrusted: after a failed sync, the pages of a file of an unknown type count as written.
	WrappedTrusted Bug = "pages of a wrapped file trusted"
	// OpaqueTrusted: they do so if the file behind the wrapper cannot be found.
	OpaqueTrusted Bug = "pages of an unidentified file trusted"
)
