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
// records are refused. Offsets, transactions, topics and the acknowledgements of share groups
// are durable before they are answered.
//
// # Connections
//
// A request sees the effect of all earlier requests of its connection: it is applied when they are
// answered. Only requests that append, such as Produce after Produce, are applied earlier, so
// that they share a flush. Without TLS, records go from the page cache to the socket.
//
// # Memory
//
// Options.MemoryMax limits the memory of all clients together. Before a request allocates memory, it
// is charged for its bytes, its decoded form, decompression, records and its response. It waits if
// the limit is reached. Groups may use a fixed share of the limit. Fetches that wait, their
// sessions, and what a connection remembers of its partitions have an account of their own.
// Options.Limits bounds the state that outlives requests.
//
// # Users
//
// Each Listener can use TLS and require a password or an OAuth token (SASL). The store holds the
// ACLs, and the passwords as salted hashes. Kafka's tools manage both.
//
// # In a cluster
//
// With Options.Cluster the broker is a node of package cluster. A follower forwards administrative
// requests to the leader, and answers most others with the error code that sends the client there.
// A node serves only while a majority has recently confirmed that it is up to date; see Broker.Health.
package broker

// The rest of this file describes the implementation. The broker uses the store through its public API, and also
// imports a few internal packages. CONTRIBUTING.md shows how to add a Kafka API.
//
// # The checks of a request
//
// A request passes three checks, which apiTable declares for each API:
//
//   - conn.checkAuthentication runs before the request is decoded. If it fails, the connection is closed.
//   - request.checkLeadership runs in a cluster. If it fails, the handler does not run. The node forwards the
//     request to the leader, or the API's refuser answers with the code that sends the client to another node.
//   - The handler calls c.access for each resource. If that fails, the handler reports the error for that resource,
//     and the audit log records it.
//
// Quotas refuse no request as a whole. request.charge charges each request after its handler, and a throttled
// connection waits between two requests, where it holds no memory and no lock. Only Fetch, ShareFetch and the
// handlers that create or delete partitions ask c.metering themselves.
//
// # What a handler can use
//
// A handler gets a call, which does not lead to the Broker or to its connections. Each piece of state has one owner:
//
//	client              one request     the user, the address and the listener
//	access, audit       one request     authorization, and the lines of the audit log
//	memory              one request     the memory that is charged to the request
//	metering            one request     the charges to quotas, and the throttle time; nil without quotas
//	conn                one connection  the few operations that a handler may perform on it
//	store, groups       one role        the data, and the group coordinator, which alone locks a group
//	acls, users, quotas one role        the ACLs, the passwords and the quotas
//	queues              one role        the records of share groups, the share sessions, and their memory
//	topology, sessions  the broker      the brokers that clients see, and the fetch sessions
//
// A single broker has one role for its whole life. A cluster node gets a new one whenever its store or its leadership
// changes, and a request keeps the role with which it was admitted.
//
// # Goroutines
//
// The broker has one goroutine for each listener, one or two for each connection, one for memory and fetch sessions,
// one that loads the groups, one that watches the limits, and one for the keys of each listener that accepts tokens.
// In a cluster, it adds one that follows the node's role, one that renews the lease, one that frees stuck producers for
// up to ten seconds after an election, and one that ends overdue requests without ever touching the store.
//
// # Limits of stored state
//
// A request gets INVALID_CONFIG if it would exceed one of these sizes, and INVALID_REQUEST in the case of quotas:
//
//	one configuration value           32,767 bytes
//	all topics with configurations    64 MiB, or less with a memory limit or oncelog.partitions.max. Any topic may
//	                                  have 1 KiB. Each change rewrites the manifest, with about 120 bytes a topic.
//	all users and ACLs                8 MiB
//	all configurations of groups      1 MiB, about 15,000 groups
//	all quotas                        2 MiB, about 20,000 entities
//
// A transaction may have about 200,000 partitions. Beyond that, it gets TRANSACTION_ABORTABLE, which is
// txn.ErrTooManyPartitions in the library.
//
// # Reasons
//
// doc_io.go has the reasons for the way in which the broker reads, writes and forwards, and package quota has those for
// the quotas.
