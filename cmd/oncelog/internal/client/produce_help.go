package client

import "github.com/oncelog/oncelog/cmd/oncelog/internal/ui"

// produceHelp is the description in 'oncelog produce --help'.
const produceHelp = `Send each line of FILE, or of standard input, as a record to a broker:
'oncelog serve', Apache Kafka, or another one. The producer is idempotent, and
waits until all replicas have the records. A key selects its partition by
murmur2, as in Kafka's Java client. By default, librdkafka and sarama use other
hashes.

Lines end with LF or CRLF. A CR alone stays in the record, and causes a warning.
An empty line is a record with an empty value; with -K blank lines are skipped.
The first error ends the command, and records that were sent until then stay.

With --transactional-id, read_committed consumers see all lines or none, and the
input must end within 10 minutes. Prefer a file to a pipe, because a program
that fails looks like the end of the input.

` + ui.ClientHelp + `

Exit status: 0 all lines are stored, 2 any error, or stopped.`

const produceExamples = `  echo apples | oncelog produce --server localhost:9092 --topic orders

  # lines such as 'alice:apples', all or none of them
  oncelog produce orders.txt --server localhost:9092 --topic orders -K : \
      --transactional-id import

  # delete the key alice from a compacted topic
  echo alice: | oncelog produce --server localhost:9092 --topic users -K : -Z`
