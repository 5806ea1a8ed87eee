package offline

const backupHelp = `Copy a log directory to a new directory that is closed cleanly, with records,
producers, transactions and committed offsets. oncelog and Apache Kafka can open
it. DIR is only read, and may be in use. Copy each directory of a broker that
has several (log.dirs).

If both are on one file system, the copy shares segments that are no longer
written, and they take no space twice: as clones on btrfs and XFS, else as hard
links. Changes in DIR do not change the copy. But damage to the disk damages
both: a backup against the loss of a disk belongs on another one.

If DIR is in use, the copy has:
  by a program with oncelog  topics at level fsync as they were at one instant,
                             over all partitions; each partition at level os by
                             itself
  by Apache Kafka            each partition by itself; stop the broker if
                             transactions or committed offsets matter
A program that has the store open can copy all topics as of one instant, with
Store.Snapshot.

With --peer the copy comes over the network from a running node of a cluster,
and there is no DIR. It is a plain store, with all topics as of one instant.

TO must not exist, or be empty. The copy is written to TO.partial first, which
is removed if the backup fails or Ctrl-C stops it. Damaged partitions are copied
as they are, and named.

Exit status: 0 complete, 1 complete, with partitions that are damaged in DIR
too, 2 nothing was copied (no permission, no space, wrong usage), or stopped.`

const backupExamples = `  oncelog backup /var/lib/kafka/data /backup/2026-12-24

  oncelog backup --peer b.example:9191 --cluster-key cluster.pem /backup/today

  # check it: everything is read and compared
  oncelog verify /backup/2026-12-24

  # restore it, with Kafka or the program stopped
  mv /var/lib/kafka/data /var/lib/kafka/data.old
  cp -r /backup/2026-12-24 /var/lib/kafka/data`
