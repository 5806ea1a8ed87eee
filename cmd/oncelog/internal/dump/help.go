package dump

import "github.com/oncelog/oncelog/cmd/oncelog/internal/ui"

const dumpHelp = `Print the contents of files of a log directory. PATH is one of these:

  a segment (.log), under any name, such as those of remote stores
  an index (.index, .timeindex, .txnindex) or a producer snapshot (.snapshot)
  a checkpoint, leader-epoch-checkpoint, partition.metadata, meta.properties or
  .kafka_cleanshutdown
  oncelog.manifest, oncelog.journal, oncelog.rescue or oncelog.tail
  the directory of a partition, or a log directory: all files in it

Segments are printed as recovery would leave them, with the batches that only
the commit journal or the write buffer has; rows "held" say which these are.
Zeros and an incomplete batch at the end of a file are reported as its tail.
Bytes that are not a batch and wrong checksums are reported as damage, with file
and position. In a directory that is in use, a batch that is being written is
the tail, and files that are deleted meanwhile are reported as skipped.

` + ui.ReadsOnlyHelp + `

` + ui.ExitCodesHelp

const dumpExamples = `  # every batch of a segment, and what is in its index
  oncelog dump orders-0/00000000000000000000.log
  oncelog dump orders-0/00000000000000000000.index

  # every record of a partition, and whether its transaction was committed
  oncelog dump /var/lib/kafka/data/orders-0 --records

  # the transaction log, decoded, as JSON
  oncelog dump /var/lib/kafka/data/__transaction_state-7 --records -o json |
      jq -c 'select(.kind == "record") | [.offset, .value_decoded]'

  # everything in a log directory
  oncelog dump /var/lib/kafka/data -o json`
