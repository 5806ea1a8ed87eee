// Package broker serves a store to Kafka clients, over the Kafka protocol.
//
// Start opens a directory, or a store in memory, and serves it on a free port:
//
//	b, err := broker.Start("", broker.Options{}) // "": in memory
//	…
//	defer b.Close(ctx)
//	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
//
// New serves a store that is already open.
//
// # Guarantees
//
// A response to Produce means that the records are as durable as their topic's mode requires, for
// acks=1 as for acks=all. With acks=0 there is no response, and the connection is closed if
// records are refused. Offsets, transactions and topics are durable before they are
// acknowledged.
//
// # Connections
//
// A connection has one goroutine. It reads a request, applies it, and writes the response.
// If a response has to wait, for the disk or for records, a second goroutine waits and writes.
// It ends when nothing waits. Small responses that are ready together leave in one write; see
// conn_gather.go. Without TLS, records go from the page cache to the socket; see fetch_send.go.
//
// A request sees the effect of all earlier ones of its connection: it is applied when they are
// answered. Only requests that append, such as Produce after Produce, are applied earlier, so
// that they share a flush; see conn_order.go.
//
// # Memory
//
// Options.MemoryMax limits the memory of all clients together. Before a request allocates memory, it
// is charged for its bytes, its decoded form, decompression, records and its response. It waits if
// the limit is reached. Fetch sessions and groups may use fixed shares of the limit. memory.go has
// the rules, including what the broker releases while requests wait.
//
// # Users
//
// Each Listener can use TLS and require a password (SASL). The store holds the ACLs, and the
// passwords as salted hashes. Kafka's tools manage both.
//
// # In a cluster
//
// With Options.Cluster the broker is a node of package cluster. A request loads the node's current
// store once, with its groups, users and ACLs. The handlers are the same as without a cluster.
// Before them cluster_route.go waits for a leader, forwards the request, or makes every check of
// access fail with the code for another node. After them cluster_codes.go has errors confirmed.
// A node serves only while it has the lease of cluster_lease.go. When that expires, cluster_guard.go
// ends the requests that are still running.
//
// # Adding an API
//
// Each API has a file with its handler, and a route in cluster_route.go, and an entry in one of the
// tables of apis.go:
//
//	answer(0, 4, heartbeat)   // versions 0 to 4
//	func heartbeat(c *call, req *kmsg.HeartbeatRequest) *kmsg.HeartbeatResponse
//
//	defers(0, 9, joinGroup)
//	func joinGroup(c *call, req *kmsg.JoinGroupRequest) reply
//
// A handler applies the request before it returns, because the next request of the
// connection may depend on it. It returns one of these replies:
//
//   - ready(response): the response is complete.
//   - later(func(ctx) response): the response has to wait. The function waits, and runs on the
//     second goroutine when all earlier responses are written. ctx ends when the client is
//     gone. A wait that may be long (for records, for other members of a group) also ends
//     with c.ending, so that a broker can stop.
//   - noResponse, and hangUp, which closes the connection.
//
// Handlers of different connections run concurrently. Byte slices in a request are valid
// until its handler returns; strings and everything else stay valid. A response belongs to the
// connection: it must not share memory that changes later.
//
// If the answer to one element of a request can be large, such as a topic with its partitions,
// the handler passes it to c.affords. TestMemory_RepeatedNames fails for a handler that does not.
//
// Before it reads or changes something, a handler asks whether the user may do so: c.mayTopic,
// mayGroup, mayTxn and mayCluster in access.go return an error for the response.
// TestAccess_EveryAPI fails for a handler that does not ask.
// These functions log a denial. To filter a list, or to try one of several rights, use c.can.
//
// A handler reports each administrative change with c.logChange in audit.go. TestAudit_EveryAPI
// fails for an API that is neither shown to do so nor listed as one that changes nothing.
//
// Membership in a group is checked in one place, Publish of package groups, for
// OffsetCommit and TxnOffsetCommit.
package broker
