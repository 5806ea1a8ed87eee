package offline

const recoverHelp = `Recover a log directory after oncelog has crashed, and close it cleanly, so that
Apache Kafka or oncelog can continue with it. This writes to the directory: it
cuts the torn end of each log, saves it in a .cut file, and rebuilds missing
indexes, snapshots and checkpoints. It reads only what was written since the
recovery point. To see what would be cut without writing anything, use 'oncelog
verify'.

DIR is a log directory; name all directories of a broker that has several
(log.dirs).

A directory in use is refused. A damaged partition stays as it is and is
reported with the reason. The others are recovered, but the directory is not
marked clean; 'oncelog repair' makes the damaged partition writable. No record
expires. Run again on a recovered directory, the command changes only
oncelog.clock, which has the time of the last use.

If another program, such as Kafka, has written to a log after oncelog crashed,
its records may conflict with those in the journal or the write buffer. The
directory is then refused. --accept-foreign keeps the other program's records,
and sets both files aside as oncelog.journal.TIME.kept and
oncelog.tail.TIME.kept.

Recovery appends no records. If a program has appended to a topic that has other
Kafka replicas, those records exist only here, and Kafka does not notice. If the
directory has Kafka's metadata (__cluster_metadata-0), such partitions are
reported as "replicas elsewhere".

Ctrl-C stops safely: the next run continues where this one ended.

Exit status: 0 recovered and closed cleanly, 1 some partitions are damaged, 2
not done or not all (no permission, wrong usage), or stopped.`

const recoverExamples = `  oncelog recover /var/lib/kafka/data

  # a broker with two disks
  oncelog recover /d1/kafka /d2/kafka

  # what was cut, as JSON
  oncelog recover /var/lib/kafka/data -o json |
      jq -c 'select(.event == "tail cut")'`
