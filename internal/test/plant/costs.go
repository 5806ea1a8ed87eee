package plant

// Bugs that change no result, and neither allocate nor call the file system. The table of costs must find them.
const (
	// CommitVisitsAll: each commit looks at all partitions of the store.
	CommitVisitsAll Bug = "all partitions visited by a commit"
	// FetchVisitsAll: each call of Store.Fetch does so.
	FetchVisitsAll Bug = "all partitions visited by Fetch"
	// BrokerFetchVisitsAll: each fetch of the broker does so.
	BrokerFetchVisitsAll Bug = "all partitions visited by a fetch of the broker"
	// IdleTimers: each open log has a timer that fires every ten seconds.
	IdleTimers Bug = "timer for each idle partition"
	// AbortsSearched: a reader searches all aborted transactions of a result for each batch.
	AbortsSearched Bug = "quadratic work on aborted transactions"
	// CommitLingers: each commit waits for 2 ms.
	CommitLingers Bug = "wait in each commit"
)
