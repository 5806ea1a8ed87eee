package dump

import "github.com/oncelog/oncelog/cmd/oncelog/internal/ui"

const dumpHelp = `Print the contents of the files in a log directory. PATH can be:

  - a segment (.log) under any name, such as one from a remote store
  - an index (.index, .timeindex, .txnindex) or a producer snapshot (.snapshot)
  - any other file that Kafka or oncelog keeps in a log directory, such as a
    checkpoint file, oncelog.manifest, oncelog.journal or oncelog.tail
  - a partition's directory or a log directory, to print all files in it

A segment is printed as recovery would leave it. This includes batches that are
only in the journal or the write buffer so far, which the rows of kind "held"
identify.

Zeros or an incomplete batch at the end of a file are reported as its tail.
Other invalid bytes and wrong checksums are reported as damage, with the file
and the position. If the directory is in use, a batch that is being written is
reported as the tail, and files that disappear are reported as skipped.

` + ui.ReadsOnlyHelp + `

` + ui.ExitCodesHelp

const dumpExamples = `  # every batch of a segment, and the entries of its index
  oncelog dump orders-0/00000000000000000000.log
  oncelog dump orders-0/00000000000000000000.index

  # every record of a partition, and whether its transaction was committed
  oncelog dump /var/lib/kafka/data/orders-0 --records

  # the transaction log, decoded, as JSON
  oncelog dump /var/lib/kafka/data/__transaction_state-7 --records -o json |
      jq -c 'select(.kind == "record") | [.offset, .value_decoded]'

  # everything in a log directory
  oncelog dump /var/lib/kafka/data -o json`
