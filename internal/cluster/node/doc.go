// Package node is one node of a cluster: a store whose journal is a Raft log.
//
// What a leading store acknowledges is on the disks of a majority. The node founds or joins the cluster, replaces a
// wiped directory, heals damage from its peers and refuses wrong setups by itself. Founding is the first formation of a
// cluster from its nodes. Healing replaces damaged data with intact data from another node. Consensus is
// go.etcd.io/raft/v3; connections are left to a protocol.Transport, and the meaning of entries to package replica.
//
// A node has three tasks, and one more for each stream, for each write in flight and for each of its portions:
//
//   - The loop owns Raft, the Raft log, the node file, and what is known of the other nodes. It never
//     waits for the store. Other tasks reach it through its inbox, and read its progress.
//   - The keeper owns the store: it opens it, applies entries, copies, promotes, deposes and closes.
//   - The checkpointer has the store record its index, so that the loop can trim the log.
//
// Tasks start and wait only through the type tasks, so that a Scheduler can run them one at a time.
// The methods of Node are safe for concurrent use.
//
// # The Raft log replaces the journal
//
// The flusher hands each run to Raft as one entry, and the run is durable when a majority has flushed it. Everything
// that waits for a flush waits for that instead, so the order across partitions holds in a cluster too. Four rules keep
// the copies equal:
//
//  1. A partition has only committed data below its recovery point. A batch that is too large for the write buffer is
//     written to its segment immediately, but stays above the recovery point until it is committed.
//  2. After an unclean stop, each partition is cut at its recovery point, and the entries since the last checkpoint are
//     applied again. A partition that ends before its recovery point is damaged.
//  3. Applying an entry twice changes nothing. Batches below the log end are skipped, and so are changes that the
//     manifest already has.
//  4. An open store leads in at most one term. After a failed commit or write, the store is closed as if it had
//     crashed, and opened again. A running store therefore never truncates a partition.
//
// The leader and its followers treat each kind of state as follows:
//
//   - On the leader, batches get the term as their leader epoch. A follower stores them byte for byte, and they must
//     begin exactly at its log end.
//   - A change of topics, configurations, properties or producer ids is validated, committed after the queued appends,
//     and then written to the manifest. On a follower, the same code applies the committed change.
//   - The log starts that retention, deletion and pruning raise are committed together for many partitions, and then
//     recorded. A follower takes them only from entries, and applies them in memory. Background work records them and
//     removes the segments.
//   - The leader uploads the segments of tiered topics, and records that in a state topic. A follower removes the
//     segments that those records release.
//   - Segments, indexes, checkpoints, compaction and the expiry of producers are local to each node.
//
// A committed change is never undone. A node that cannot apply one reopens its store. A call that is waiting for a
// commit when the term ends gets ErrOutcomeUnknown, and later calls get ErrNotLeader.
//
// The leader can have several entries in flight, and each node several writes. The comment of package raftlog says
// when.
//
// # A follower applies through the write buffer
//
// One goroutine applies all entries, because readers must see them in order. It verifies each batch and copies it into
// the write buffer, up to a size of 1 MiB. Background jobs then write the partitions to the page cache in parallel.
// Writing to the segments directly would save the copy, but allocating the pages would double the time of that
// goroutine.
//
// One goroutine also receives all entries, and with TLS it is the slower of the two. Decrypting and copying take most
// of its time. A second goroutine for the socket would take over a part of that work, but the leader needs as long to
// encrypt and send for each follower.
//
// # Bulk data is written once
//
// From feature level 4 on, a node stores the large portions of a write in their segments while it logs the entries, and
// its Raft log only refers to them. Messages do not change, and each node decides for itself; see bulk.go. Three rules
// keep that safe:
//
//  1. A write is acknowledged when its outlines and its portions are durable. If a segment declines or is late, the
//     log writes the entries whole.
//  2. A follower puts the portions behind the published end of their segments, so no uncommitted batch enters a
//     partition, and a replaced entry needs no truncation; see log/ahead.go.
//  3. Nothing in the directory is changed except through the file system of package pins. Before bytes change to which
//     the log refers, it copies their entries into space that it has reserved; see raftlog/fill.go. To a segment
//     that is removed it keeps a link instead, so an entry that deletes a topic or records copies nothing; see
//     raftlog/link.go.
//
// The cost is that a node has one copy of its newest bulk data instead of two, so damage there needs another node;
// see repair_entry.go. Recovery cuts the partitions at their recovery points, so a node that has crashed or was deposed first
// copies the entries since its last checkpoint. A follower that ends a segment early copies the entries that it has
// written ahead there and not yet applied.
//
// # State that is not replicated
//
// Some state is local to a node. This list says why it cannot cause data loss on other nodes.
//
//   - Nodes exchange their wall clocks and the gaps of these clocks in their greetings, and expiry needs the clocks of
//     a majority. A voter that has not been heard since startup counts as saying that nothing is old.
//   - For properties that delete data, the leader stores the effect of its values with each topic, and all nodes follow
//     that. A failover can change them, so nodes warn every hour about differences. Other properties affect only the
//     requests that the node serves, and delete nothing.
//   - A new leader rebuilds the timeouts of transactions from the replicated start times, so a failover can only delay
//     a timeout. The session timeouts of groups restart at a failover, as in Kafka.
//   - The idle time of a producer is the node's own running time since it applied the batch or copied the partition, so
//     no node expires a producer early. Each node applies the limit of producers by itself, and the logs stay equal
//     because a follower never refuses a batch.
//   - Each node has its own cleaning progress and delete horizons. A tombstone is removed only when all nodes have
//     cleaned past it. Every node has the newest record of each key. A batch that arrives in the uncleaned part with a
//     delete horizon gets a new one.
//   - Segment boundaries, indexes, snapshots and recovery points change no offset and no record. Only the leader runs
//     retention.
//   - Retention uses the modification times of segments only for records without a usable timestamp, and a copy makes
//     them later.
//   - Blocks of producer ids are reserved through the Raft log, and a new leader starts a new block.
//
// A new leader serves only after it has compared its clock with a majority. A node whose clock is more than 5 s behind
// the majority corrects its own timestamps. If it has heard only one of the two other voters and their clocks differ,
// it stamps records with the later clock and deletes by the earlier one. A node with a new disk adopts the history of
// gaps from a peer whose clock agrees with its own. Until then it treats all earlier time as a gap, and so does a
// backup made with --peer.
//
// # A Raft log that has lost its end
//
// A node that has forgotten acknowledged entries must not vote. It therefore compares its Raft log with everything that
// proves a longer log: the index that its store has applied, its manifest, oncelog.node, oncelog.raft/end and the
// leader's heartbeat. If the log is shorter, the node gives up its vote and rejoins as a new replica, keeping its
// partitions; see proof.go.
//
// # Erasure in the Raft log
//
// After its store has removed records, a node continues its Raft log in a new file, and deletes all earlier files with
// their links; see erase.go. A node that is down delays this by 10 s, or by up to half of a longer oncelog.erasure.ms
// and at most 10 minutes. It later copies what it has missed. The cost is that writing to newly allocated files takes
// more CPU time than reusing old ones.
//
// # Nodes that hang
//
// The lease with which a node serves expires by itself, because a blocked goroutine cannot report that it is blocked.
// It costs each node one heartbeat round every 250 ms, and one for each authentication of a stored user. While the Raft
// loop is blocked for more than 2 s, the node's status and metrics show no leader, and name the disk as the cause.
//
// A follower whose store has not applied a committed entry within 3 s reports the state "opening", which makes it out
// of sync. A leader hands over (stall.go) if its store applies nothing, or if an append has been blocked for 5 s and it
// has written no entry for 2 s. A leader whose disk refuses records, as under a quota, hands over at most once a
// minute. A stall in one partition, or a read that hangs, causes only a warning.
//
// A leader whose entries reach no majority cannot hand over, because its successor would need them. It leaves Raft for
// a few seconds instead, and the others hold an election; see lead_commit.go.
//
// # Copying a store
//
// A node needs a copy if it lacks entries that the others have already dropped. The source fixes its manifest and all
// partition ends at one instant. The target adopts the manifest, receives the batches after each of its own log ends,
// and then adopts the log starts. These invariants hold during a copy:
//
//   - No tombstone or marker is skipped. The source fills the gaps that compaction has left with empty batches. It does
//     so only if its oncelog.cleaned shows that no tombstone or marker is missing, because the target's disk may have
//     been set back. Otherwise, or if the next batch is in no local segment, the target takes the partition's files;
//     see catalog.Member.Copy.
//   - A crash loses no progress. The target takes only committed bytes, and its old files serve until the new ones are
//     verified. After a crash, it repeats only the partition that it was replacing.
//   - Each round is shorter than the last. The other nodes keep the entries that a running target still needs, so one
//     round is usually enough. Otherwise the source sends the newly committed bytes on top of its rate limit (pace.go).
//     The target warns if its backlog does not shrink (gain.go).
//
// The target drives the copy, and a leader repeats its snapshot offer instead of tracking the copy. The target copies
// from any node that has the data, preferably a follower. A lost message or a crash therefore leaves no state behind on
// the leader.
//
// Every round of a copy has a fixed cost, so a node cannot catch up with a short log by faster rounds alone. The other
// nodes therefore keep the entries that it still needs. Slowing the producers instead would make all clients pay for
// the absence of one node. A node that is down gets no such space, because it may never return. The cost is that the
// kept entries follow the copy without a rate limit, as all entries do.
//
// Copies, repairs and backups over the network share two more rules:
//
//   - The target shows that it is alive. A source keeps files for its target, so it must drop one that is gone. No
//     timeout fits the work of every target, so the target sends an empty frame every 10 s. TCP's own keep-alive would
//     not notice a frozen process. The source sends no such frames, because one answer is little work, and a node must
//     be able to leave a source whose read hangs.
//   - A deleted topic leads to a later instant. Keeping its files would delay the deletion, or block its name. The
//     target instead completes the other partitions and asks for a new plan, which costs only what was written
//     meanwhile. Topics may come and go faster than any round, so the fourth plan is the last. A backup then leaves the
//     deleted topics out, as Store.Snapshot does, and a node waits for the entries that delete them.
//
// # The last node
//
// During a copy, and after a repair has replaced a partition, some partitions are ahead of the others. The node may
// become the last one of its cluster at any moment, so a detach must either give whole transactions or say what is
// missing.
//
//   - The node can return to one instant. It first records the source's instant as its goal, and its own state as a
//     rollback point; see member_transit.go in package catalog. Until the copy is complete or its Raft log reaches the
//     goal, it applies no entries, and gives no copy or backup.
//   - A detach ends at one instant if it can. It applies the Raft log if that reaches the goal, and otherwise restores
//     the rollback point first. Without a rollback point, it keeps everything and lists what the partitions lack.
//   - A clean mark means whole partitions. A node that is stopped while it replays its Raft log leaves no such mark. An
//     offline backup applies any entries that the partitions lack, even on a clean node.
//   - A copy never blocks a new leader for good. If the leader needs the node in order to commit, and the copy fails,
//     the node takes the leader's entries before it has the store. unblockLeader in identity.go explains why that is
//     safe.
//
// A whole snapshot in place of the rollback point would copy every active segment first, and a staged copy would write
// the missed batches twice. The cost of the rollback point is that deleted records keep their space, and are not
// erased, until the copy is complete. A full disk therefore gives the point up.
//
// A node without space for a copy also gives up entries that a majority has without it; see shed.go. Until the copy is
// complete, a detach of that node reports them as lost.
//
// # Standbys
//
// A standby is a learner that gets only committed entries, and no vote by itself. It therefore holds a prefix of all
// appends, and a failover is a detach followed by the founding of a cluster of one voter; see failover.go. These rules keep
// it from harming the voters, and keep it able to take over:
//
//   - It is not in Status.Members, so nothing waits for it or copies from it. The log keeps only Options.KeepBytes for it,
//     and an erasure waits for it as for a node that is down.
//   - The loop never reads its entries; see standby_feed.go.
//   - It takes new entries while it copies, once its store no longer needs the old log. They get at most half of its free
//     space. The source interrupts its copy each hour in order to erase; see standby_copy.go.
//   - It never gives up its rollback point, sheds no entries, and never unblocks a leader. Without space it waits.
//   - It notices if the disk of a sole voter was set back; see standby_starts.go.
//   - Its lag is never understated; see standby_lag.go.
//   - It compacts its partitions before it gets a vote; see standby.go.
//   - The nodes of the old cluster stop for good when they reach its successor; see retire.go.
//
// Sending uncommitted entries would lower the lag by one commit, but the loop would have to read them before they can be
// replaced. No failover is automatic, because two sites cannot distinguish a lost site from a cut link.
//
// # Damage
//
// Every failed read of a segment is recorded in oncelog.applied as damage, unless a shortage has caused it. Each node
// also reads all its partitions once a week, at 64 MiB/s. A leader reads its damaged partitions every ten minutes, and
// stops counting them as damaged once they pass.
//
// Only followers repair, so a damaged leader first hands over to an undamaged node. If there is none, it hands over to
// a damaged follower; see lead_damage.go.
//
// The follower fetches the damaged batches from its peers, writes them to their old positions (package inplace), and
// checks the partition again. It applies no entries meanwhile. If single batches are not enough, as with a sector that
// refuses writes, the node copies the whole partition.
//
// Nodes compact independently, and the batches of a peer that has cleaned less could bring deleted values back. In a
// compacted segment, and below the log start, a batch is therefore restored only if it provably belongs there.
// Otherwise the partition is copied whole from a node where it is intact.
//
// # The loop and the disk
//
// The loop uses Raft's AsyncStorageWrites, and keeps these rules:
//
//   - It delivers the acknowledgements of a write only when that write and all earlier ones are durable.
//   - It treats an entry as committed only when its own log has it durably, even if the others have committed it
//     earlier. The store and the node file therefore never prove a longer log than the disk has.
//   - A new term or vote, a new file, replacing entries, a snapshot, an erasure and closing all wait for the writes
//     in flight.
//   - It waits for any write that is older than 100 ms. A disk that hangs therefore blocks the loop, so that the other
//     nodes notice it.
//
// The loop waits only for the I/O on which Raft's next step depends. That is a new term or vote, entries that a lagging
// follower needs from the disk, and the change to the next file, which flushes the new header, the old file's seal and
// the first write. It also updates oncelog.raft/end, and makes the small writes of an idle node itself.
//
// The loop creates, allocates and deletes no file. One goroutine prepares the directory before Raft starts, one keeps two
// spare files ready, and one deletes old files. When a file is half full and no trimmed one can follow it, the loop orders
// the next one, which is allocated and synced in the background. An erasure is postponed until its file is ready, and a
// write that needs a new file waits for at most 5 s. The node then gives up its role and tries again, as on a full disk.
//
// A node queues messages for each other node up to three eighths of Options.BufferBytes, which is 48 MiB by default. It
// drops further ones, and Raft sends them again.
package node
