package kafkadir

// Record is a line of records.jsonl: a record as a consumer received it. Bytes are hexadecimal
// digits, and nil is null. Long keys and values have only length and hash.
type Record struct {
	Offset      int64        `json:"offset"`
	Timestamp   int64        `json:"ts"`
	Type        string       `json:"ts_type"`
	LeaderEpoch int32        `json:"leader_epoch"`
	Key         *string      `json:"key"`
	KeyBytes    int          `json:"key_bytes"`
	KeySHA256   string       `json:"key_sha256"`
	Value       *string      `json:"value"`
	ValueBytes  int          `json:"value_bytes"`
	ValueSHA256 string       `json:"value_sha256"`
	Headers     [][2]*string `json:"headers"`
	Committed   bool         `json:"committed"`
}

// Partition is partition.json.
type Partition struct {
	Topic       string     `json:"topic"`
	Partition   int32      `json:"partition"`
	TopicID     string     `json:"topic_id"`
	LeaderEpoch int32      `json:"leader_epoch"`
	LogStart    int64      `json:"log_start"`
	LastStable  int64      `json:"lso"`
	High        int64      `json:"hw"`
	Uncommitted int64      `json:"position_read_uncommitted"`
	Committed   int64      `json:"position_read_committed"`
	Producers   []Producer `json:"producers"`
}

// Producer is what DescribeProducers returned for one.
type Producer struct {
	ID               int64 `json:"producer_id"`
	Epoch            int16 `json:"epoch"`
	LastSequence     int32 `json:"last_sequence"`
	LastTimestamp    int64 `json:"last_timestamp"`
	CoordinatorEpoch int32 `json:"coordinator_epoch"`
	TxnStart         int64 `json:"txn_start"`
}

// Offset is a line of list_offsets.jsonl.
type Offset struct {
	Isolation   string `json:"isolation"`
	Query       int64  `json:"query"`
	Error       int    `json:"error"`
	Timestamp   int64  `json:"ts"`
	Offset      int64  `json:"offset"`
	LeaderEpoch int32  `json:"leader_epoch"`
}

// Epoch is a line of epochs.jsonl.
type Epoch struct {
	Query       int32 `json:"query"`
	Error       int   `json:"error"`
	LeaderEpoch int32 `json:"leader_epoch"`
	EndOffset   int64 `json:"end_offset"`
}

// Fetch is a line of fetch.jsonl.
type Fetch struct {
	Isolation  string     `json:"isolation"`
	Offset     int64      `json:"offset"`
	MaxBytes   int        `json:"max_bytes"`
	Error      int        `json:"error"`
	High       int64      `json:"hw"`
	LastStable int64      `json:"lso"`
	LogStart   int64      `json:"log_start"`
	Aborted    [][2]int64 `json:"aborted"`
	Bytes      int64      `json:"bytes"`
	SHA256     string     `json:"sha256"`
}

// Damage is a line of damage.jsonl.
type Damage struct {
	Damage     string `json:"damage"`
	File       string `json:"file"` // slash-separated, below data
	SizeBefore int64  `json:"size_before"`
	SizeAfter  int64  `json:"size_after"`
	BatchPos   int64  `json:"batch_position"` // of a flip: start of the damaged batch
}

// Step is a line of steps.jsonl with the fields about topics.
type Step struct {
	Op     string            `json:"op"`
	Topic  string            `json:"topic"`
	Config map[string]string `json:"config"`
	Key    string            `json:"key"` // of a changed configuration
	Value  string            `json:"value"`
}

// Capture is capture.json.
type Capture struct {
	At int64 `json:"captured_at"` // in ms
}

// Transaction is a line of transactions.jsonl: what DescribeTransactions returned.
type Transaction struct {
	ID         string   `json:"transactional_id"`
	Error      int      `json:"error"`
	State      string   `json:"state"`
	ProducerID int64    `json:"producer_id"`
	Epoch      int16    `json:"epoch"`
	TimeoutMs  int64    `json:"timeout_ms"`
	StartMs    int64    `json:"start_ms"`
	Partitions []string `json:"partitions"`
}

// Group is a line of groups.jsonl: what ListGroups returned.
type Group struct {
	Group    string `json:"group"`
	Type     string `json:"type"`
	Protocol string `json:"protocol"`
	State    string `json:"state"`
}

// GroupOffsets is a line of group_offsets.jsonl: what OffsetFetch returned.
type GroupOffsets struct {
	Group   string      `json:"group"`
	Stable  bool        `json:"require_stable"`
	Topics  string      `json:"topics"`
	Error   int         `json:"error"`
	Offsets []Committed `json:"offsets"` // without partitions that have neither an offset nor an error
}

// Committed is the offset of a group in one partition.
type Committed struct {
	Topic       string `json:"topic"`
	Partition   int32  `json:"partition"`
	Error       int16  `json:"error"`
	Offset      int64  `json:"offset"`
	LeaderEpoch int32  `json:"leader_epoch"`
	Metadata    string `json:"metadata"`
}
