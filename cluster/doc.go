// Package cluster keeps a store on three or five nodes. What the store acknowledges is on the
// devices of a majority, and when the leader fails, another node goes on in its place.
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
// To the function, a change of the leader is a crash and a restart, perhaps in another process. So a
// function that continues exactly once after kill -9 with a plain store does so here.
//
// The options are the same at every start. The nodes found the cluster when all of them are there;
// one of them may bring a plain store. A node on an empty directory copies the store from the others.
//
// Followers have no producers of their own. To write through any node, or from other programs, run a
// broker on each: broker.Options.Cluster. docs/how-to/cluster.md says what is promised, and how to operate a
// cluster.
package cluster
