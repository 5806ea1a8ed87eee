// Package differential sends seeded random sequences of requests to a real Apache Kafka and to
// oncelog, and compares the answers: make differential.
//
// A sequence is a list of moves, such as "produce" or "a member joins". Each move has a seed of
// its own, and builds its requests from that and from what Kafka has answered so far: producer
// ids, epochs, generations. So a sequence without some of its moves is a sequence too, and a
// difference can be shrunk. The result is a recording that package replay plays without Kafka.
//
// Both brokers live for the whole run. Each sequence has fresh names, and removes what it has
// made. Kafka answers some requests before they take effect, so the run asks Kafka until they
// have. It never waits for oncelog in this way: there a request takes effect before its answer.
//
// Share groups and the newest versions of other APIs, such as offsets by topic id, have sequences of
// their own, because they need Kafka 4.4.
//
// TestCleaners compares compaction. It writes random histories with ongoing transactions to a
// compacted topic of both brokers, and judges each pass of the cleaners with package cleanmodel.
//
// The requests cover every served API version, ACLs, quotas, both group protocols, transactions, pipelining and
// restarts. Error messages, timeouts, throttle times, TLS, groups with more than two members and valid regular
// expressions are not compared. A sequence that Kafka itself answers inconsistently is reported as unreliable,
// and more than a few of those fail the run.
//
// No lock expires in the sequences of share groups. Deleted records hold Kafka's start offset back, so a group
// with few locks loses no records after its first fetch, and a sequence ends if that start changes the answer
// to a wrong acknowledgement. Dead letters are compared by "make clients SUITE=share", which KAFKA=4.4.0 runs
// against Kafka.
package differential
