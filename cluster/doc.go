// Package cluster replicates a store on three or five nodes. Every acknowledged write is on the
// disks of a majority, and another node takes over when the leader fails.
//
// Each process opens its own directory with the same list of nodes, and passes its work to Lead:
//
//	node, err := cluster.Open("data", cluster.Options{
//		Node:  1,
//		Peers: map[int32]string{1: "127.0.0.1:9191", 2: "127.0.0.1:9192", 3: "127.0.0.1:9193"},
//	})
//	…
//	defer node.Close(context.Background())
//	err = node.Lead(ctx, billing)
//
// To the function, a change of leader looks like a crash and a restart, possibly in another process.
// A function that processes records exactly once across kill -9 with a plain store does so here too.
//
// Restart a node with the same options. The cluster forms when all nodes are running, and one of them
// may bring an existing store. A node with an empty directory copies the store from the others.
//
// A standby at a second site takes over after the loss of the first one; see Node.AddStandby and Failover.
//
// Only the leader can write. A Forwarder passes HTTP requests from any node to the leader, as in the
// key-value service in examples/kv. For Kafka clients, run a broker on each node with
// broker.Options.Cluster. docs/concepts/replication.md describes the guarantees, and
// docs/how-to/cluster.md describes how to operate a cluster.
package cluster
