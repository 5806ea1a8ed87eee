package plant

// FailedJournalReplayed: after the deletion of a topic, a failed journal counts as flushed, and Reopen replays
// the run that was never synced.
const FailedJournalReplayed Bug = "failed journal replayed"
