package steer

import "github.com/oncelog/oncelog/cmd/oncelog/internal/ui"

// helpEnd ends the help of each command that needs a broker.
const helpEnd = "\n\n" + ui.ClientHelp + "\n\nExit status: 0 done, 2 any error."

const groupListHelp = `With --server a running broker is asked, oncelog's or any other. The columns are
group, type, protocol type, state, and the number of members.`

const groupDescribeHelp = `With --server a running broker is asked, oncelog's or any other. It shows the
members, and which client reads each partition, but no pending offsets. Lag is
then what the status page and the metrics show: the offsets from the committed
offset, or from the log start if there is none, to the high watermark. With
--isolation read_committed it ends at the last stable offset.`

const groupResetHelp = `Move the committed offsets of a consumer group, so that its consumers read
records again or skip some. Stop them first: a group with members is refused.

--to says where each partition continues:
  earliest              at the log start
  latest                at its end
  1234                  at this offset
  '2026-01-02 15:04'    at the first record that is not older than this time, or
                        at the end if all are older; without a zone it is in UTC
  @1700000000000        the same, in ms since 1970

An offset outside of a partition becomes its nearest end. With --topic the group
may be new. The output has the old offsets: keep it to undo the change.`

const groupResetExamples = `  oncelog group reset billing --server localhost:9092 --to earliest --dry-run

  # read one topic again from a time on
  oncelog group reset billing --server localhost:9092 --topic orders \
      --to '2026-01-02 15:04'

  # skip one record that the consumer cannot handle
  oncelog group reset billing --server localhost:9092 --topic orders \
      --partition 2 --by 1`

const groupDeleteHelp = `Delete a consumer group with its committed offsets. It must have no members.
With --topic only those offsets are deleted, and members that read other topics
may stay.`

const groupDeleteExamples = `  oncelog group delete billing --server localhost:9092
  oncelog group delete billing --server localhost:9092 --topic old-orders`

const txnListHelp = `With --server a running broker is asked, oncelog's or any other. It does not
say when the state has changed last.`

const txnDescribeHelp = `With --server a running broker is asked, oncelog's or any other. Instead of
records and bytes it shows how many offsets are held back.`

const txnHangingHelp = `With --server a running broker is asked, oncelog's or any other, and --end lets
it write the markers. It needs the right to describe all transactional ids:
the transaction of an id that the broker hides looks as if it hung.`

const txnAbortHelp = `With --server a running broker aborts it, oncelog's or any other, as it does
when a new producer takes the id. A commit that arrives first still counts.`

const userHelp = `Manage the users that log in to a broker with SCRAM: 'oncelog serve', Apache
Kafka, or another one. 'oncelog acl' says what they may do.`

const userListHelp = `List the users whose passwords the broker has stored. Those of its properties
are not among them.`

const userListExamples = `  oncelog user list --server localhost:9092`

const userSetHelp = `Make a user, or change its password. The broker gets a salted hash, not the
password. Connections that are logged in stay.`

const userSetExamples = `  oncelog user set billing --server localhost:9092 --generate

  # with a password from a secret store
  pass show billing |
      oncelog user set billing --server localhost:9092 --password-file -`

const userDeleteHelp = `Delete the passwords of a user. Its access rules stay: 'oncelog acl remove'
removes them.`

const userDeleteExamples = `  oncelog user delete billing --server localhost:9092`

const aclHelp = `Manage the access rules of a broker: 'oncelog serve', Apache Kafka, or another
one. A rule allows or denies a user one operation on a topic, a group, a
transactional id or the cluster. One that denies overrides those that allow.`

const aclListHelp = `List the access rules: all, or those that have what the flags name. Names are
compared as they stand in a rule: --topic orders does not show the rules for *
or for a prefix.`

const aclListExamples = `  oncelog acl list --server localhost:9092 --user billing`

const aclAddHelp = `Add a rule for each operation on each resource.

--producer is write, describe and create on topics, and write and describe on
transactional ids. --consumer is read and describe on topics, and read on
groups.`

const aclAddExamples = `  oncelog acl add --server localhost:9092 --user billing --consumer \
      --topic orders --group billing

  # write to all topics whose names begin with invoices, in transactions
  oncelog acl add --server localhost:9092 --user billing --producer \
      --prefixed --topic invoices --transactional-id billing`

const aclRemoveHelp = `Remove the rules that allow and have what the flags name; with --deny those that
deny. --dry-run shows them first.`

const aclRemoveExamples = `  oncelog acl remove --server localhost:9092 --user billing --dry-run

  # only its right to write to one topic
  oncelog acl remove --server localhost:9092 --user billing --topic orders \
      --operation write`

const configHelp = `Show and change the configurations of topics, groups and brokers, by Kafka's
names, while the broker runs: 'oncelog serve', Apache Kafka, or another one.`

const configShowHelp = `Show the configurations that differ from their defaults, or the named ones, and
where each value is from. The broker does not reveal secrets.`

const configShowExamples = `  oncelog config show --server localhost:9092 --topic orders

  # all that a broker has
  oncelog config show --server localhost:9092 --node 1 --all`

const configSetHelp = `Set configurations: all of them, or none if the broker refuses one.`

const configSetExamples = `  oncelog config set retention.ms=86400000 --server localhost:9092 \
      --topic orders

  # for all topics that do not set their own
  oncelog config set log.retention.ms=604800000 --server localhost:9092 \
      --defaults

  # more lines in the log of broker 1
  oncelog config set root=DEBUG --server localhost:9092 --logger 1`

const configUnsetHelp = `Return configurations to their defaults: all of them, or none.`

const configUnsetExamples = `  oncelog config unset retention.ms --server localhost:9092 --topic orders`
