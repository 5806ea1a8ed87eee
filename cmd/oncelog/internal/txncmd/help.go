package txncmd

import (
	"github.com/oncelog/oncelog/cmd/oncelog/internal/source"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

const txnHelp = `Show the transactions of a log directory or, with --server, of a running broker,
as kafka-transactions.sh does:

  list      the transactional ids, and the state of their transactions
  describe  one of them, with its partitions and how much it blocks
  hanging   transactions that are ongoing in a partition and unknown to the
            coordinator: they never end, and read_committed consumers wait
  abort     abort the ongoing transaction of an id (writes)
  resolve   force the outcome of a prepared transaction (writes)

Only 'abort', 'resolve' and 'hanging --end' write. The others also read
directories that are in use or crashed.

` + ui.ExitCodesHelp

const txnExamples = `  oncelog txn list /var/lib/kafka/data --state Ongoing
  oncelog txn describe /var/lib/kafka/data billing
  oncelog txn abort billing --server localhost:9092`

const txnListHelp = `Print the transactional ids in the transaction log of a log directory, as
kafka-transactions.sh list and describe do.

` + source.DirsHelp + `

If a partition of __transaction_state is elsewhere, its ids are missing: the
command says so, and the exit status is 2. A DIR with only the metadata of the
cluster (metadata.log.dir) shows whether the cluster has that topic at all.

Each row shows the transactional id, its producer id and epoch, and its state.
It also shows when the last transaction began, how long it has been open, its
timeout, when the state last changed, and the number of its partitions. The
states are Kafka's: Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit
and CompleteAbort. In the two Prepare states, the transaction is decided and its
markers are being written.

A prepared transaction of two-phase commit is Ongoing, has no timeout, and waits
for its application. A row below it shows its prepared id, how long it has been
prepared, and the last prepared id that was committed. In JSON, these are fields
of the transaction. --prepared selects such transactions.

--longer-than selects transactions that have been ongoing, or decided and not
completed, for longer. Kafka's --duration-filter also selects ids without one.

` + ui.ReadsOnlyHelp + `

With --server, the command asks a running broker, which does not report when the
state last changed.

` + ui.ClientHelp + `

` + ui.ExitCodesHelp

const txnListExamples = `  # ongoing transactions
  oncelog txn list /var/lib/kafka/data --state Ongoing

  # ids whose transaction has been open for more than ten minutes
  oncelog txn list /var/lib/kafka/data --longer-than 10m -o json |
      jq -r .transactional_id

  # prepared transactions that wait for their application
  oncelog txn list /var/lib/kafka/data --prepared

  # a broker with two disks
  oncelog txn list /d1/kafka /d2/kafka

  # the transactional id of a producer id
  oncelog txn list /var/lib/kafka/data --producer-id 4711

  # with a running broker
  oncelog txn list --server localhost:9092`

const txnDescribeHelp = `Print a transactional id, as kafka-transactions.sh describe does, and the
partitions in which its transaction is open.

` + source.DirsHelp + `

The command needs the directory with the id's partition of __transaction_state.

Each partition's row shows the offset of the transaction's first record, or - if
it has none. It also shows the last stable offset, where read_committed
consumers stop, and whether this transaction holds that offset back. The last
columns are the log end, and the records and bytes of all producers between the
two offsets. Records are not counted if they take more than 64 MiB. A partition
that is missing or unreadable has - in all columns.

` + ui.ReadsOnlyHelp + `

With --server, the command asks a running broker, and shows the number of
blocked offsets instead of records and bytes.

` + ui.ClientHelp + `

` + ui.ExitCodesHelp

const txnDescribeExamples = `  oncelog txn describe /var/lib/kafka/data billing

  # a broker with two disks
  oncelog txn describe /d1/kafka /d2/kafka billing

  # the bytes that it blocks, by partition
  oncelog txn describe /var/lib/kafka/data billing -o json |
      jq -c 'select(.kind == "partition") | [.partition, .held_bytes]'

  # with a running broker
  oncelog txn describe billing --server localhost:9092`

const txnHangingHelp = `Print the transactions that are ongoing in a partition and unknown to the
transaction log, as kafka-transactions.sh find-hanging does. They never end, and
read_committed consumers of the partition wait forever.

` + source.DirsHelp + `

To judge a transaction of an unknown producer, the command needs all partitions
of __transaction_state. If some are missing, it omits the transaction and says
so, exits with status 2, and --end ends nothing.

A transaction is printed only if the timestamp of its last batch is older than
--max-transaction-timeout plus five minutes, because a younger transaction may
still be starting.

Each row shows the partition, the producer id and epoch, the offset of the
transaction's first record, and the time of its last batch. It also shows the
number of records and bytes after the partition's last stable offset.

--end aborts each of them in its partition, with the epoch that its producer has
there. This writes, and a directory in use is refused. It also recovers what a
crash left and completes decided transactions, as every start of a store does.
It never ends a transaction that is in the transaction log. Without --end
nothing is written, and directories that are in use or crashed can be read.

With --server, the command asks a running broker, and --end makes the broker
write the markers. The user must be allowed to describe all transactional ids,
because the transaction of a hidden id looks as if it were hanging.

` + ui.ClientHelp + `

Exit status: 0 no transaction hangs, or all were ended, 1 hanging transactions
or damage found, 2 any other error or wrong usage.`

const txnHangingExamples = `  oncelog txn hanging /var/lib/kafka/data

  # end them
  oncelog txn hanging /var/lib/kafka/data --end

  # a broker with two disks
  oncelog txn hanging /d1/kafka /d2/kafka

  # with a running broker
  oncelog txn hanging --server localhost:9092`

const txnAbortHelp = `Abort the ongoing transaction of a transactional id in all its partitions, so
that read_committed consumers continue after it. Its producer is fenced, and a
new one with the same id can begin. DIR is a log directory.

This writes, and a directory in use is refused: use Store.Transactions().Abort
in the program that has it open, or --server with a broker.
As every start of a store does, the command also recovers what a crash left,
completes decided transactions, and ends transactions of known producers in
partitions that the transaction log does not list. It ends nothing else: no
other ongoing transaction, however old, and no producer or record expires.

A decided transaction, such as one in PrepareCommit, cannot be aborted. It
completes as decided. A prepared transaction of two-phase commit is refused too:
see 'oncelog txn resolve'.

With --server, a running broker aborts the transaction, as it does when a new
producer takes the id. The state that is printed afterwards is therefore Empty.
A commit that arrives first still succeeds.

` + ui.ClientHelp + `

Exit status: 0 aborted, 1 damage found, 2 not aborted: nothing is ongoing, the
id is unknown, or the directory is in use (wrong usage included).`

const txnAbortExamples = `  # what is ongoing, and what it holds back
  oncelog txn list /var/lib/kafka/data --state Ongoing
  oncelog txn describe /var/lib/kafka/data billing

  oncelog txn abort /var/lib/kafka/data billing

  # with a running broker
  oncelog txn abort billing --server localhost:9092`

const txnResolveHelp = `Commit or abort a prepared transaction of two-phase commit in place of its
application, and fence its producer. DIR is a log directory that is not in use.

A prepared transaction never times out, and read_committed consumers wait for
it. Only the application's database knows its outcome, so start the application
if you can: it ends the transaction correctly.

Forcing cannot be undone. A wrong commit publishes events for a change that
never happened, and a wrong abort loses the events of a change that did. The
command does not fence the application in its database, where a paused instance
could still commit. So stop the application, and take over its row with a write
that waits for commits in flight. With sqltx, for the id orders-3:

  UPDATE oncelog_transactions SET owner = 'operator'
      WHERE name = 'orders' AND slot = 3 RETURNING prepared;

A plain SELECT is not enough, because it misses a commit in flight. Commit that
statement, and compare its result with the ids that 'oncelog txn list
--prepared' shows:

  the database has PREPARED_ID          --force commit
  it has LAST_COMMITTED_ID, or no id    --force abort

Any other id means that one side was restored from a backup, so compare the data
before you decide.

--prepared-id names the transaction that you looked up, so that the command
cannot end a later one.

With --server, the user needs the ACLs alter on the cluster and write on the
transactional id, and the broker writes the change to its audit log. After a
timeout, repeat the command: it succeeds if the transaction has that outcome.

` + ui.ClientHelp + `

Exit status: 0 forced, 1 damage found, 2 not forced or unknown: the id has no
such prepared transaction, or any other error (wrong usage included).`

const txnResolveExamples = `  oncelog txn list --prepared --server localhost:9092

  # the database has this prepared id
  oncelog txn resolve orders-3 --server localhost:9092 \
      --prepared-id 5f0c1e7ab2d94c6e8a31f7d20b9e4c55 --force commit

  # it does not, and no program has the directory open
  oncelog txn resolve /var/lib/oncelog orders-3 \
      --prepared-id 5f0c1e7ab2d94c6e8a31f7d20b9e4c55 --force abort`
