package offline

const repairHelp = `Read a whole log directory, and show what a repair would keep, cut and skip.
--apply performs the repair, after which oncelog and Apache Kafka can write to
every partition again. The directory must not be in use.

DIR is a log directory; name all directories of a broker that has several
(log.dirs).

A damaged batch costs only that batch. All others keep their offsets, and an
empty batch covers the lost ones, so that consumers continue after it. Each
line below a partition is one damaged place:

  restore   a header or one bit of a marker was wrong; nothing is lost
  cut       the bytes are not a valid batch; the listed offsets are lost
  skip      a segment or the end of the log is missing; its offsets are lost
  rebuild   an index, snapshot or epoch file is wrong, and is rebuilt
  leave     nothing changes, because it is not certain that this is damage, or
            because the line only names a restore point with lost offsets
  bucket    the bucket has what the disk has lost; nothing is lost

For a store with tiered storage, name its bucket with --tier. Without the flag,
consumers get the uploaded batches that the disk has lost from the bucket, and
the directory is not sound until a repair with --tier has downloaded them. The
repair changes nothing and asks for the flag if __oncelog_tier is damaged, or
if it needs the outcome of an uploaded transaction.

If a transaction loses records or its marker, the repair names it, with the
outcome that readers see afterwards. oncelog aborts transactions that are still
ongoing when it opens the directory, unless they are prepared: force their
outcome with 'oncelog txn'. If __transaction_state or __consumer_offsets loses
records, the repair names the transactional ids and groups whose newest record
may be lost: check them before you continue.

The repair keeps a copy of each file that it replaces or removes. A partition's
files are in oncelog.repair.TIME inside its directory, with a README that shows
how to put them back. Files at the top of the log directory are kept as
FILE.TIME.kept. Delete the copies when you no longer need them.

If a run is interrupted or finds no space, the directory is no worse than
before: run it again. If a Kafka replica has the partition intact, move the
damaged directory to a safe place and use the replica instead: a repaired
partition differs from its replicas, and Kafka does not notice.

What the repair does with batches and segments:

  A wrong base offset, length or magic byte
      is restored from the checksum and the neighboring batches. In a compacted
      log, a wrong base offset that fits into a gap cannot be detected.
  A wrong leader epoch
      is restored from leader-epoch-checkpoint or the neighboring batches. If
      that is ambiguous, the partition stays damaged until you restore that
      file, or enter where each epoch began, and repair again.
  One wrong bit in a batch header or a marker
      is restored from the checksum.
  Corrupt records, zeros or foreign bytes
      cost the batches that they touch.
  A missing segment, or a log that ends before its recovery point
      has its offsets filled with empty batches.
  A missing directory of a partition
      is left missing, because it may come back. If it is lost, create an empty
      one with its name, and the repair fills the offsets.
  A missing first segment in a Kafka directory
      is filled only if the topic is compacted, or if Kafka's metadata shows
      that it has no tiered storage. Otherwise the repair prints "leave".
  A missing segment in a log that Kafka compacted
      is filled if compaction cannot have removed the whole segment.
  A redundant empty segment, or zeros after the last batch
      are removed.
  Two segments with the same offsets
      become the earlier segment and the remainder of the later one.
  Segments with swapped names
      are renamed first. Other damage in the partition shows up afterwards.
  A segment with the name of a missing segment
      is removed, and its offsets are listed. If only the name is wrong, rename
      the file before the repair.

What it does with other files:

  An index, producer snapshot, leader epoch file or checkpoint file
      is rebuilt.
  One wrong bit in the topic id of partition.metadata
      is corrected from the manifest, Kafka's metadata or the other partitions.
      If they are ambiguous, the repair prints "leave". oncelog serves such a
      partition, but Kafka would set it aside.
  The journal, oncelog.tail or oncelog.rescue
      gives all its intact parts, including those after the damage. Batches
      that another program wrote after the crash are kept.
  oncelog.refused
      is replaced, assuming that every log has reached its recovery point.
  The manifest
      has one wrong bit corrected. Otherwise it is rebuilt from the
      directories, without topic configurations, users, ACLs and quotas.

What it does with --tier:

  Uploaded batches or segments that the disk has lost
      are downloaded again, also after an earlier repair without --tier.
  A partition without segments, or without its directory
      continues after its uploads. Only the later offsets are lost.
  A partition from a backup
      gets what it lacks from the bucket. If local retention has passed its
      end, its segments are set aside, and it continues after the uploads.
  Other records than the bucket has at the same offsets
      are set aside, because uploaded offsets are final.
  The lost marker of a transaction with uploaded records
      is written again, with the outcome that the bucket shows.
  The table of segments in __oncelog_tier
      is rebuilt from the objects. The store may then continue under a new id.
      The old one stays in the bucket, because its store may still be running.

Exit status: 0 nothing is damaged, or all is repaired except for downloads that
need --tier, 1 there is damage (without --apply), some of it cannot be repaired,
or only those downloads are left to do, 2 not done (in use, no permission, no
space, wrong usage).`

const repairExamples = `  # what is damaged, and what a repair would do
  oncelog repair /var/lib/kafka/data

  # do it
  oncelog repair /var/lib/kafka/data --apply

  # a store with tiered storage
  oncelog repair data --tier s3://history/prod --apply

  # which offsets lose their records
  oncelog repair /var/lib/kafka/data -o json |
      jq -c 'select(.kind == "step" and .lost_offsets > 0)'`
