package offline

import "github.com/oncelog/oncelog/cmd/oncelog/internal/ui"

const groupHelp = `Show the consumer groups of a log directory or, with --server, of a running
broker, as kafka-consumer-groups.sh does:

  list      the groups
  describe  one of them: its committed offsets, and how far it is behind
  reset     move its offsets (--server only)
  delete    delete it, or some of its offsets (--server only)

A directory is only read, without a lock: it may be in use or crashed.

` + ui.ExitCodesHelp

const groupExamples = `  oncelog group list /var/lib/kafka/data
  oncelog group describe /var/lib/kafka/data billing
  oncelog group reset billing --server localhost:9092 --to earliest --dry-run`

const groupListHelp = `Print the consumer groups in __consumer_offsets of a log directory.

` + stateTopicDirsHelp + `

If a partition of __consumer_offsets is elsewhere, its groups are missing: the
command says so, and the exit status is 2. A DIR with only the metadata of the
cluster (metadata.log.dir) shows whether the cluster has that topic at all.

Columns: group; type: simple (offsets only), classic (JoinGroup), consumer
(KIP-848), share (KIP-932) or streams (KIP-1071); protocol type and generation
of a classic group; number of members that have records (only a broker knows
whether they are alive); number of partitions with a committed offset; number of
offsets that are pending in ongoing transactions, and of these transactions.

` + ui.ReadsOnlyHelp + `

` + ui.ExitCodesHelp

const groupListExamples = `  oncelog group list /var/lib/kafka/data

  # a broker with two disks
  oncelog group list /d1/kafka /d2/kafka

  # groups with offsets in ongoing transactions, as JSON
  oncelog group list /var/lib/kafka/data -o json |
      jq -r 'select(.pending > 0) | .group'`

const groupDescribeHelp = `Print the committed offsets of a consumer group and how far it is behind, as
kafka-consumer-groups.sh does.

` + stateTopicDirsHelp + `

Columns for each partition: committed offset, which is that of the next record
to read, or - if one is only pending; last stable offset and end of the log;
lag; leader epoch, time and text of the commit. Below it are the offsets that
are pending in ongoing transactions, with producer id, and transactional id if
it is known.

Lag is the number of records that a consumer has yet to read. Kafka shows a
difference of offsets; this also leaves out control records and, with
--isolation read_committed, records of aborted transactions and those behind the
last stable offset. If more than 64 MiB had to be counted, it is the difference
of offsets, marked with ~ (in JSON: "lag_exact": false). It is - if the offset
is outside of the log, or the partition is not here. In JSON, "lag_offsets" is
the lag as the status page, the metrics and --server define it.

` + ui.ReadsOnlyHelp + `

` + ui.ExitCodesHelp

const groupDescribeExamples = `  oncelog group describe /var/lib/kafka/data billing

  # lag by partition, for a read_committed consumer
  oncelog group describe /var/lib/kafka/data billing -o json \
      --isolation read_committed |
      jq -c 'select(.kind == "offset") | [.partition, .lag]'`
