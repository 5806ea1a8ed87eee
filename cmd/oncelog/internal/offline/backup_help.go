package offline

const backupHelp = `Copy a log directory to a new, cleanly closed directory, with its records,
producers, transactions and committed offsets. oncelog and Apache Kafka can open
the copy. DIR is only read, and may be in use. If a broker has several
directories (log.dirs), copy each of them.

At its first start, the copy aborts the ongoing transactions that are not
prepared, fences their producers, and removes the members of consumer groups.
It assigns none of the producer ids that DIR or another copy assigns.

On the same file system, the copy shares finished segments with DIR, as clones
on btrfs and XFS and as hard links elsewhere. Later changes in DIR do not affect
the copy, but disk damage affects both, so keep a backup on another disk too.

If oncelog is using DIR, topics with fsync durability are copied as of one
instant, and each partition with os durability is copied separately. If Kafka is
using DIR, each partition is copied separately, so stop Kafka first if
transactions or committed offsets matter. A program that has the store open can
copy all topics as of one instant with Store.Snapshot.

With --peer, there is no DIR, and the copy comes over the network from a running
cluster node. It is a plain store with all topics as of one instant. If DIR is
a stopped node that has crashed, was copying from another one, or has records
only in its Raft log, the copy is what 'oncelog cluster detach' would make of
DIR, with the same exit status.

The copy of a store with tiered storage has only the local segments. It reads
older records from the same bucket, as long as the original keeps them there.
The command lists the partitions that have such records.

TO must not exist, or be empty. It may be a mount point with lost+found, and
keeps its owner, which the copied files get too. The copy is closed to other
users. A new directory gets the group's permissions from DIR, and none with
--peer. What was written is removed if the backup fails or Ctrl-C stops it.
Damaged partitions are copied as they are, and named.

Records that are deleted during the backup are still copied, and their space is
freed afterwards. On a full disk they are deleted immediately, and the backup
fails. A topic that is deleted meanwhile is copied whole or not at all.
Compaction does not replace segments until they are copied. Kafka's cleaner, and
oncelog's on systems other than Linux, does not wait for this command, which
then starts over up to 20 times.

Exit status: 0 complete, 1 complete, with partitions that are damaged in DIR
too, 2 nothing was copied (no permission, no space, wrong usage), or stopped.`

const backupExamples = `  oncelog backup /var/lib/kafka/data /backup/2026-12-24

  oncelog backup --peer b.example:9191 --cluster-key cluster.pem /backup/today

  # check it: everything is read and compared
  oncelog verify /backup/2026-12-24

  # restore it: stop the broker, move all files out of its directory, and run
  oncelog backup --no-links /backup/2026-12-24 /var/lib/kafka/data`
