package broker

// This file has the reasons for the way in which the broker reads, writes and forwards. slow.go explains why slow
// transfers move to the disk, and fetchsession.Watchlist why a connection remembers its idle partitions.
//
// # Responses wait for requests that have already arrived
//
// One write to a socket costs more than validating and appending a small batch. A response therefore waits briefly
// (conn_write.go) if the next request is a small append that has already arrived completely, and both responses leave
// in one write. A client that waits for each response is never delayed. With TLS, and on systems other than Linux, the
// broker sees only its own read buffer, so fewer responses wait.
//
// # A flush is awaited on a second goroutine
//
// A connection has a second goroutine for its responses (conn_order.go). Waiting on the goroutine that reads would save
// a switch between goroutines. But the requests of a pipelining client could then not share a flush. Guessing which
// clients do not pipeline would save little.
//
// # Small responses are written without a deadline
//
// A small response usually fits into the socket, so on Linux the broker first tries one write that cannot wait
// (conn_linux.go).
//
// # TLS records leave in large writes
//
// Go's TLS writes each record with a system call of its own, so the broker joins the records of a large response in a
// buffer; see joiningConn. The buffer counts against the memory limit, and a response does without it when memory is
// scarce.
//
// # A connection closes in two steps
//
// Closing a socket with requests unread resets the connection, and the client loses responses. So the broker closes its
// own direction first, and discards requests until the client closes too or 1.5 seconds have passed. Answering those
// requests with errors would not end by itself, because a client sends another request for each response. A
// connection on which no response may be unread closes at once, because a writer with acks=0 may never read.
//
// The broker does not wait for an idle client, because some notice the end only with their next request, and would
// delay every stop. A client that is paused for long enough looks idle. It may lose responses, and then retries as it
// does after a crash.
//
// # Each use has its own buffer pool
//
// Buffers of unknown size come from valyala/bytebufferpool, which learns the usual size and drops outliers, so one rare
// large message does not stay in memory. Each drop is an allocation, so each API, codec and other use has its own pool.
//
// Buffers of known size come from internal/basics/bufpool, which has finer classes than powers of two. Those would
// double the memory of a read of just over 1 MiB.
//
// A request of 2 MiB or more takes a larger idle buffer before it allocates one, if the request memory has room for the
// difference. Otherwise each class of sizes keeps its own peak of buffers. With the budget for state full, these would
// leave the garbage collector no room, and it would run all the time.
//
// # Followers forward requests
//
// A follower forwards requests to the leader, together with the client's identity. It refuses only the requests that
// clients route themselves, which concern records, groups and transactions.
//
// Kafka's brokers forward such requests too, so programs send CreateTopics to any broker, and some do not handle
// NOT_CONTROLLER. A forwarded Metadata response also includes a topic that was just created. The cost is one call to
// the leader, over a connection that is kept for 10 s. The follower charges eight times the size of the response to its
// memory limit before decoding it.
//
// # Errors wait for a majority
//
// A deposed leader cannot acknowledge writes, but it can refuse a request because of outdated state, such as a missing
// topic, member, epoch or ACL. Clients give up or reset their sequence numbers after such errors.
//
// The leader therefore holds back every response that contains an error until a majority has confirmed its term. If no
// majority does, the error is replaced with one that sends the client elsewhere (cluster_codes.go). This applies to all
// errors, because a list of the dangerous ones would miss some.
//
// An error costs one round trip, which all waiting requests share. Successful appends and fetches cost nothing extra.
