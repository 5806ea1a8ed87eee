package consume

import "github.com/oncelog/oncelog/cmd/oncelog/internal/ui"

// consumeHelp is the description in 'oncelog consume --help'.
const consumeHelp = `Print the committed records of one or more topics. DIR is a log directory; name
all directories of a broker that has several (log.dirs). DIR may also be a copy
of one partition's directory, which needs no --topic.

Without --partition, the records of all partitions are merged by their
timestamps. Each partition keeps its order, and the output names the partition
of each record. With several topics it also names the topic.

--from says where to begin in each partition:
  earliest              the log start
  earliest-local        the first record on this disk: of a topic with tiered
                        storage, older ones are in the remote store, which only
                        a broker reads
  latest                the end of what the isolation level shows
  1234                  an offset. One outside of the partition is refused; of
                        several partitions, those that do not have it begin at
                        their nearest end
  '2026-01-02 15:04'    the first record that is not older than this time, or
                        the end if all are older. Date alone, seconds and RFC
                        3339 are taken too; without a zone it is in UTC
  @1700000000000        the same, in ms since 1970
  -1h                   the same, one hour ago. The units are d, h, m, s and ms,
                        as in -1d12h
  -10                   the last 10 records of each partition. Only records that
                        are printed count: no markers, no offsets that
                        compaction has emptied, and nothing that --isolation,
                        --until or a filter leaves out

--until takes an offset or a time. Each partition stops before that offset, or
before its first record that is not older than that time.

--key, --value, --header, --key-regexp and --value-regexp are filters. A record
is printed if it has one of the keys and passes all other filters. A null key or
value passes no filter on it. The command itself filters, so it reads all
records from --from to --until. --max counts the printed records.

Tables show times in UTC, bytes that are not printable as 0x and hex, and the
first 120 bytes of long keys and values. JSON (-o json) has all bytes of keys
and values in hex; --text adds key_text and value_text, which are null unless
the bytes are UTF-8.

--pretty prints a line about each record, and its whole value below. It indents
JSON values, and keeps their numbers and the order of their keys. Other values,
and JSON with more than 64 levels, stay as they are. With --format, it applies
to %v and %s.

--format takes the format of 'kcat -f', and adds no line end of its own:
  %k  key                   %K  its length, -1 for null
  %v  value, also %s        %S  its length, -1 for null
  %t  topic                 %p  partition
  %o  offset                %T  timestamp in ms
  %h  headers               %%  a percent sign
  \n  line end              \t  tab; also \r, \\, and \x1f for a byte in hex
A terminal gets escapes such as \x1b for the control characters in a record.

Control records are left out. So are the records of aborted transactions and
everything from the first ongoing transaction on, unless --isolation is
read_uncommitted. A summary on standard error says what was left out. The end of
the log counts as the high watermark.

The command only reads and takes no lock, so the directory may be in use or
crashed. It does not show records that recovery would cut. A damaged batch ends
the output of its partition, and the error names the --from that skips it.

With --server the records come from a running broker, oncelog's or any other, up
to where its partitions ended at the start. They are printed as they arrive, not
merged by time, and the summary does not count aborted records. --follow also
reads partitions that are added, and waits for a broker that is gone.

--group joins a consumer group, reads its assigned partitions from their
committed offsets, and commits each record after printing it. --from applies
only to partitions without a committed offset. The group also moves past records
that a filter leaves out. If the group has other members, the command reads only
its share of the partitions. Without --follow, it fails if none is left for it.

--share-group joins a share group, whose members take single records from the
same partitions. The command accepts each record after printing it, so the other
members never get it. The output numbers the deliveries of each record. Without
--follow, the command ends when the group has nothing more for it, and fails if
it cannot ask the leader of one of its partitions within --timeout. A new group
starts at the end of the topic, unless --from or its share.auto.offset.reset
says otherwise. --from applies only to partitions that the group has not
started. The group's share.isolation.level replaces --isolation.

` + ui.ClientHelp + `

Exit status: 0 all is printed that the isolation level shows, or Ctrl-C ended
--follow, 1 damage found, 2 any other error (wrong usage and offsets out of
range included), or stopped. At read_committed, the output ends at the oldest
ongoing transaction.`

const consumeExamples = `  # all committed records of a topic
  oncelog consume /var/lib/kafka/data --topic orders

  # also the records of aborted and ongoing transactions
  oncelog consume /var/lib/kafka/data --topic orders \
      --isolation read_uncommitted

  # key and value, as kcat -f prints them
  oncelog consume /var/lib/kafka/data --topic orders --format '%p:%o %k %v\n'

  # ten records of one partition from an offset on
  oncelog consume /var/lib/kafka/data --topic orders --partition 2 \
      --from 1234 --max 10

  # values from a time on, as JSON
  oncelog consume /var/lib/kafka/data --topic orders -o json --text \
      --from 2026-01-02T15:04:05Z | jq -r .value_text

  # new records, while a broker writes them
  oncelog consume /var/lib/kafka/data --topic orders --from latest --follow

  # from a running broker
  oncelog consume --server localhost:9092 --topic orders

  # the last ten records of each partition, with JSON values indented
  oncelog consume --server localhost:9092 --topic orders --from -10 --pretty

  # one customer in two topics, from two hours ago to one hour ago
  oncelog consume --server localhost:9092 --topic orders,payments \
      --from -2h --until -1h --key customer-17

  # the last record of each partition with a header and a text in its value
  oncelog consume --server localhost:9092 --topic orders --from -1 \
      --header source=shop --value '"status":"failed"'

  # what is new since the last time
  oncelog consume --server localhost:9092 --topic orders --group audit

  # the pending timers of the input topic later, each with its time and its id,
  # or a serial number if it has no id
  oncelog consume --server localhost:9092 --topic later.pending -o json --text |
      jq -rn 'def hex: explode | reduce .[] as $c (0; . * 16 + $c % 39 - 9);
      reduce inputs as $r ({}; .[$r.key_text] = $r.value[2:18])
      | del(.position) | to_entries[] | select(.value)
      | "\(.value | hex / 1000 | floor | todate) \(.key)"' | sort

  # take one job from a queue
  oncelog consume --server localhost:9092 --topic jobs --share-group workers \
      --from earliest --max 1`
