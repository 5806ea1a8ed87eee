package plant

// Bugs in two-phase commit.
const (
	// PreparedTimesOut: a prepared transaction keeps its timeout.
	PreparedTimesOut Bug = "prepared transaction times out"
	// PreparedTorn: startup after a power loss aborts a prepared transaction like any ongoing one.
	PreparedTorn Bug = "prepared transaction aborted after a power loss"
	// PreparedSwept: an orphaned transaction of the same producer aborts a prepared one.
	PreparedSwept Bug = "prepared transaction aborted with an orphan"
	// PrepareDataUnsafe: a transaction is prepared before its records are durable.
	PrepareDataUnsafe Bug = "prepared before the data is durable"
	// ConsumedUnsafe: a transaction is prepared before the records that it has consumed are durable.
	ConsumedUnsafe Bug = "prepared before the consumed records are durable"
	// PrepareEarly: Prepare returns before its record is durable.
	PrepareEarly Bug = "prepare acknowledged early"
	// PreparedEndUnsafe: the end of a prepared transaction is only as durable as its topics.
	PreparedEndUnsafe Bug = "end of a prepared transaction not durable"
	// PreparedFenced: a new two-phase producer aborts the prepared transaction of its predecessor.
	PreparedFenced Bug = "prepared transaction aborted by its successor"
	// PreparedUnguarded: an ordinary producer aborts a prepared transaction.
	PreparedUnguarded Bug = "prepared transaction aborted by an ordinary producer"
	// ZombieKept: the producer that prepared a transaction can still end it after a takeover.
	ZombieKept Bug = "producer of a prepared transaction not fenced"
	// ResolveBlind: Resolve commits the prepared transaction, whichever id it gets.
	ResolveBlind Bug = "resolved without comparing ids"
	// CommittedForgotten: a new producer removes the id of the last committed prepared transaction.
	CommittedForgotten Bug = "last committed id forgotten"
	// CommittedExpires: a transactional id expires although it has committed a prepared transaction.
	CommittedExpires Bug = "last committed id expires"
	// PreparedIDRepeats: the id of a prepared transaction consists of the producer id and epoch.
	PreparedIDRepeats Bug = "prepared id made of producer id and epoch"
)

// TwoPhase has those bugs.
var TwoPhase = []Bug{
	PreparedTimesOut, PreparedTorn, PreparedSwept, PrepareDataUnsafe, ConsumedUnsafe, PrepareEarly, PreparedEndUnsafe,
	PreparedFenced, PreparedUnguarded, ZombieKept, ResolveBlind, CommittedForgotten, CommittedExpires, PreparedIDRepeats,
}

// SQLUnfenced: a SQL transaction commits although its row belongs to a newer producer.
const SQLUnfenced Bug = "SQL transaction not fenced"
