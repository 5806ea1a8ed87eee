// Package quota has the rules of Kafka's client quotas. It does no I/O and reads no clock.
//
// A [Table] has the quotas that are set, and finds the [Budget] that applies to a client. A [Meter] tracks the use
// of each budget, and returns for how long its clients must be throttled. Fetches take turns, each with a [Ticket].
//
// A Meter keeps a credit for each quota, which grows at the rate of the quota up to what Kafka allows in one burst. A
// client is throttled until its debt is repaid. It therefore gets its quota with requests of any size and any number of
// connections, as long as its debt of bytes stays below [DebtMax]. What exceeds that is not charged.
//
// # Limits
//
// Under a default quota, a Meter tracks up to accountsMax users, client ids and addresses each, and clientIDsMax ids
// for one user. Further ones share one quota. A user or client id counts once for each kind of quota that applies to
// it. It is forgotten after an idle hour, or after 10 idle seconds if there is no room. Entities that a quota names are
// always tracked. Only the throttledsMax clients with the longest delays get metrics of their own, and those that are
// not tracked share one series with others="true".
//
// # Why a credit
//
// Kafka measures a client's rate over eleven windows of one second, and throttles the client while that rate exceeds
// its quota. A client that always sends too much uses the allowance of ten windows at once, gets little until those
// windows expire, and then bursts again. Other clients feel each burst, and the rate over half a minute depends on how
// many bursts it contains.
//
// A request may overdraw the credit instead, so a flood has one burst, and then runs evenly at its quota. Kafka does
// the same for controller_mutation_rate. The cost is that throttle times differ from Kafka's, so "make differential"
// cannot compare them.
//
// By default, a client that stays below its quota saves up a credit of at most 10 seconds of that quota, and a new
// client begins with 1 second of bytes and of request time. The quota.window.* properties set these sizes.
//
// A throttled connection does not delay a shutdown. If throttle times reach minutes, the broker closes connections, so
// that the client can neither escape by connecting again nor lock other clients out. If a producer connects again while
// more than 4 minutes of its throttle time are left, the broker closes the new connection after 5 s without reading its
// Produce request, and the client retries. A request with acks=0 waits instead. At most half of max.connections stay
// throttled for more than 5 s. Further ones are closed after 5 s, with their next requests unread.
//
// # Fetches wait in a line
//
// If fetches only checked the credit, all that arrive or wake up together would pass before any of them is charged. So
// each fetch reserves its bytes before it reads, and fetches that find a debt wait in a line. A turn is a quarter of a
// second of the quota, or one batch if that is larger. A consumer keeps its place as long as its connection stays open.
//
// Kafka throttles share fetches for the whole debt, which also holds up acknowledgements until their locks expire. Here
// the line enforces the quota, so the throttle time can be short enough for a member to acknowledge and renew in time.
// A member gets no records before its turn, so throttling costs no delivery attempt.
package quota
