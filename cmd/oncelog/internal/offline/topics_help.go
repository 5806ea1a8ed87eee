package offline

import "github.com/oncelog/oncelog/cmd/oncelog/internal/ui"

const topicsHelp = `Print the topics of a log directory: partitions, size, offsets, and the times of
the first and the last record. With --partitions, print a line for each
partition. DIR is a log directory; name all directories of a broker that has
several (log.dirs).

The command reads file sizes, indexes and the batches at both ends of each
partition, not the records in between. So it answers at once for a large
directory too. Sizes are those of the record batches, without indexes and
allocated space. Offsets run from the lowest first offset of the partitions to
the highest last one. Transaction markers count as records. Times are in UTC.

In a directory that is in use or was not stopped cleanly, the ends are
estimates: recovery may cut more, for example after a gap. The command says so
on stderr, and JSON has "estimated": true. 'oncelog verify' shows where recovery
will end each log.

JSON has log_start and log_end (the next offset), sizes in bytes, and times in
ms since 1970, or null if there is no record. For a partition it also has
local_start, which is above log_start if older records are in the remote store
of a topic with tiered storage.

` + ui.ReadsOnlyHelp + `

` + ui.ExitCodesHelp

const topicsExamples = `  oncelog topics /var/lib/kafka/data

  # a line for each partition of one topic
  oncelog topics /var/lib/kafka/data --topic orders --partitions

  # the five largest partitions of a broker with two disks
  oncelog topics /d1/kafka /d2/kafka --partitions -o json |
      jq -s -c 'sort_by(-.bytes)[:5][] | [.topic, .partition, .bytes]'`
