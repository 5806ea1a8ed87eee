package offline

const recoverHelp = `Recover a log directory after a crash of a program that uses oncelog, and close
it cleanly, so that Apache Kafka or oncelog can continue with it. This writes:
it cuts the torn end of a log, keeps a copy of it in a .cut file, and makes
missing indexes, snapshots and checkpoints. It reads only what was written since
the recovery point. 'oncelog verify' reads everything, shows what would be cut,
and writes nothing.

DIR is a log directory; name all directories of a broker that has several
(log.dirs).

A directory in use is refused. A damaged partition stays as it is and is
reported with the reason. The others are recovered, but the directory is not
marked clean; 'oncelog repair' makes the damaged partition writable. No record
expires. Run again on a recovered directory, the command changes only
oncelog.clock, which has the time of the last use.

Another program, such as Kafka, may have written to a log after a crash of
oncelog, where the commit journal or the write buffer has an append for the same
place. Then the directory is refused. --accept-foreign keeps what the other
program wrote, and sets journal and buffer aside (oncelog.journal.TIME.kept,
oncelog.tail.TIME.kept).

Recovery appends no record. But a record that a program appended here to a topic
with several replicas is on this broker only, and Kafka does not notice. Where
Kafka's metadata is in the directory (__cluster_metadata-0), such partitions are
reported as "replicas elsewhere".

Ctrl-C stops safely: what is done stays done, and the next run continues.

Exit status: 0 recovered and closed cleanly, 1 some partitions are damaged, 2
not done or not all (no permission, wrong usage), or stopped.`

const recoverExamples = `  oncelog recover /var/lib/kafka/data

  # a broker with two disks
  oncelog recover /d1/kafka /d2/kafka

  # what was cut, as JSON
  oncelog recover /var/lib/kafka/data -o json |
      jq -c 'select(.event == "tail cut")'`
