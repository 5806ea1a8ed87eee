// Package clustersim runs whole clusters in memory, on one thread and a simulated clock, so that a
// seed reproduces a history.
//
// The nodes are the real ones, with real stores. Messages are lost, late, doubled and changed; links
// are cut; processes are killed and paused; machines lose power; disks hang, are wiped, fill up, get
// flipped bits or lose the end of the Raft log; clocks are wrong; members are added and removed. Meanwhile
// clients append, run transactions, commit offsets, change topics and credentials, and repeat what got no
// answer. A consumer stays with one node while that node confirms reads, and must make progress. In half of
// the histories entries and flushes overlap, and on slow disks those flushes end in any order.
// In a third of them a client sends bursts, which the leader cuts into entries that overlap as those of bulk data do.
// In two of five, nodes write even tiny portions once. Those are sometimes late, their entries are replaced, and nodes
// crash while they write ahead or fill.
// In half of them a service writes to the model of a database and to the log with two-phase commit. Its
// instances die, become zombies, and leave SQL commits that arrive late. A fifth of the clusters have a
// bucket whose requests fail or are slow, and a tiered topic. In the end they lose all disks, and a new cluster is
// founded from the bucket.
//
// After every step of a node, what its store shows is compared with a ledger of all that any node has
// ever shown. That holds the four rules of package replica: a byte that was never committed, or was
// applied twice, contradicts the ledger. Also, a store leads in one term, and a term has one node. At
// the end the faults stop: the clients must finish, all members must be in sync and equal, and have
// exactly what was acknowledged, and exactly the orders that the database has.
//
// At random moments, and at random steps of copies, a history also keeps the files of one node as if all others were
// lost. In the end each of those survivors is backed up, or detached with a crash in between. The result must have
// whole transactions and all that the node had shown, and must found a new cluster.
//
// TestHistories_Sites adds a standby behind a line that is slow at times, moves the cluster between the sites, and
// loses the main site at a random moment. The failover may crash. The successor must have one instant of the ledger that is
// no older than any reported lag, must fence the old clients, and must stop the old nodes when they return.
//
// The other tests here play single situations: those in which other systems have lost data, and the
// tasks and mistakes of an operator.
package clustersim
