// Package loadgen is the client of the broker benchmarks. It puts load on any broker that speaks
// Kafka's protocol, for "oncelog bench" and for the comparison of brokers in bench/peers.
//
// Throughput is measured with Conn, which costs so little that the broker is the bottleneck.
// Transactions are measured with franz-go, as an application would see them.
package loadgen
