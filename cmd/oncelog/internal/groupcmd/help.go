package groupcmd

import (
	"github.com/oncelog/oncelog/cmd/oncelog/internal/source"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

const groupHelp = `Show the consumer groups and share groups of a log directory or, with --server,
of a running broker, as kafka-consumer-groups.sh and kafka-share-groups.sh do:

  list      the groups and their lag
  describe  one of them: its committed offsets, and how far it is behind
  reset     move its offsets, or undo that
  delete    delete it, or some of its offsets (--server only)

list and describe only read a directory, so it may be in use or crashed.

` + ui.ExitCodesHelp

const groupExamples = `  oncelog group list /var/lib/kafka/data
  oncelog group describe /var/lib/kafka/data billing
  oncelog group reset billing --server localhost:9092 --to earliest --dry-run`

const groupListHelp = `Print the consumer groups in __consumer_offsets of a log directory.

` + source.DirsHelp + `

If a partition of __consumer_offsets is elsewhere, its groups are missing: the
command says so, and the exit status is 2. A DIR with only the metadata of the
cluster (metadata.log.dir) shows whether the cluster has that topic at all.

Each row shows the group and its type, which is simple (offsets only), classic
(JoinGroup), consumer (KIP-848), share (KIP-932) or streams (KIP-1071). A
classic group also has a protocol type and a generation. The members are those
in the stored records, because only a broker knows whether they are alive. The
last columns count the partitions with a committed offset, the offsets that are
pending in ongoing transactions, and those transactions.

` + ui.ReadsOnlyHelp + `

With --server, the command asks a running broker. The columns are then group,
type, protocol type, state, number of members and lag.

Lag is the number of offsets that the group has yet to read in all its
partitions together, and - if that is unknown for one of them. --sort lag puts
the group that lags most first. For a directory only --sort lag shows the lag,
because it has to open the partitions. A broker leaves out the topics that the
user may not describe. The lag of a share group is its backlog.

` + ui.ClientHelp + `

` + ui.ExitCodesHelp

const groupListExamples = `  oncelog group list /var/lib/kafka/data

  # a broker with two disks
  oncelog group list /d1/kafka /d2/kafka

  # groups with offsets in ongoing transactions, as JSON
  oncelog group list /var/lib/kafka/data -o json |
      jq -r 'select(.pending > 0) | .group'

  # the groups of a running broker, with the largest lag first
  oncelog group list --server localhost:9092 --sort lag`

const groupDescribeHelp = `Print the committed offsets of a consumer group and how far it is behind, as
kafka-consumer-groups.sh does.

` + source.DirsHelp + `

Each partition's row shows the committed offset, which is the offset of the next
record to read, or - if the only offset is still pending. It also shows the last
stable offset, the log end, the lag, and the leader epoch, time and metadata of
the commit. Offsets that are pending in ongoing transactions appear below the
row, with their producer id and, if it is known, their transactional id.

Offsets with the metadata oncelog-pipeline are those of a Go program's pipeline.
They never expire, and the cleaner keeps the tombstones after them.

Lag is the number of records that a consumer has yet to read, whereas Kafka
shows a difference of offsets. Control records are not counted. With --isolation
read_committed, neither are aborted records and records after the last stable
offset. If counting would read more than 64 MiB, the lag is the difference of
offsets, marked with ~ (in JSON, "lag_exact" is false). The lag is - if the
offset is outside the log or the partition is in another directory. In JSON,
"lag_offsets" is the lag as the status page, the metrics and --server define it.

` + ui.ReadsOnlyHelp + `

With --server, the command asks a running broker. It shows the members and which
client reads each partition, but no pending offsets. Lag is then the number of
offsets from the committed offset, or from the log start if there is none, to
the high watermark, as on the status page. Deleted offsets do not count. With
--isolation read_committed, the lag ends at the last stable offset.

For a share group, each row shows the start offset, before which all records are
done, and the log end. The backlog is the number of offsets from the start
offset on that are neither done nor deleted. A broker of oncelog also shows the
records in flight, which members hold at the moment, and how often it has
delivered a record again since it started or became the leader.

` + ui.ClientHelp + `

` + ui.ExitCodesHelp

const groupDescribeExamples = `  oncelog group describe /var/lib/kafka/data billing

  # lag by partition, for a read_committed consumer
  oncelog group describe /var/lib/kafka/data billing -o json \
      --isolation read_committed |
      jq -c 'select(.kind == "offset") | [.partition, .lag]'

  # with a running broker
  oncelog group describe billing --server localhost:9092`

const groupResetHelp = `Move the committed offsets of a consumer group, so that its consumers read
records again or skip some. Stop them first: a group with members is refused.
DIR is the log directory of a stopped broker that is not part of a cluster.

--to says where each partition continues:
  earliest              at the log start
  latest                at its end
  1234                  at this offset
  '2026-01-02 15:04'    at the first record that is not older than this time, or
                        at the end if all are older; without a zone it is in UTC
  @1700000000000        the same, in ms since 1970
  -1h                   the same, one hour ago; the units are d, h, m, s and ms

--by moves from the group's offset in each partition:
  -10, 10               back or forward by this many offsets
  0                     only the offsets that are outside of their partitions
  -1h                   back to the first record that is at most one hour older
                        than the last record before the group's offset
  1h                    forward to the first record that is at least one hour
                        newer than the group's next record

A search by time skips transaction markers. It counts aborted records, because
the group's isolation level is unknown.

--to-group copies the offsets of another group. --to-file takes them from a
file, which has one of these forms:
  - lines with topic, partition and offset, separated by commas or spaces, as
    'kafka-consumer-groups.sh --export' writes them, also for several groups
  - the output of 'group describe', or the new offsets in the output of
    'group reset', such as that of a dry run

--undo takes the output of a reset of the same group, and restores its old
offsets. Both flags read tables and JSON, and delete the group's offset where
the file has - or null. No reset keeps metadata, except the mark of a pipeline.
A pipeline that is moved back applies its input to its tables a second time.

In a share group, a reset sets the start offsets. All records from there on are
delivered again, including accepted ones, and their delivery counts start over.
A new group becomes a consumer group, unless --share is given.

--topic and --partition limit any reset, and other partitions keep their
offsets. An offset outside of a partition becomes its nearest end. With --topic,
--to-group or a file, the group may be new. Many offsets are committed in
several steps, so after an error the output shows which were stored. CHANGED is
false in a dry run, and if the new offset equals the old one.

` + ui.ClientHelp + `

Exit status: 0 done, 1 damage found in DIR, 2 any other error.`

const groupResetExamples = `  oncelog group reset billing --server localhost:9092 --to earliest --dry-run

  # go back by one hour, and undo that
  oncelog group reset billing --server localhost:9092 --by -1h > reset.txt
  oncelog group reset billing --server localhost:9092 --undo reset.txt

  # read one topic again from a time on
  oncelog group reset billing --server localhost:9092 --topic orders \
      --to '2026-01-02 15:04'

  # skip one record that the consumer cannot handle
  oncelog group reset billing --server localhost:9092 --topic orders \
      --partition 2 --by 1

  # start a new group where another one is
  oncelog group reset billing-v2 --server localhost:9092 --to-group billing

  # let a new share group work off the records that a topic already has
  oncelog group reset workers --server localhost:9092 --share --topic jobs \
      --to earliest

  # set offsets from a file while the broker is stopped
  oncelog group reset /var/lib/oncelog billing --to-file offsets.csv`

const groupDeleteHelp = `Delete a consumer group or a share group with its offsets. It must have no
members. With --topic only those offsets are deleted, and members of a consumer
group that read other topics may stay.`

const groupDeleteExamples = `  oncelog group delete billing --server localhost:9092
  oncelog group delete billing --server localhost:9092 --topic old-orders`
