package remote

import "github.com/oncelog/oncelog/cmd/oncelog/internal/ui"

// helpEnd ends the help of each command that needs a broker.
const helpEnd = "\n\n" + ui.ClientHelp + "\n\nExit status: 0 done, 2 any error."

const userHelp = `Manage the SCRAM users of a running broker, which may be oncelog, Apache Kafka
or any other. Use 'oncelog acl' to grant them access.`

const userListHelp = `List the users whose passwords the broker has stored. Users from the broker's
properties are not listed.`

const userListExamples = `  oncelog user list --server localhost:9092`

const userSetHelp = `Create a user, or change its password. The broker receives a salted hash instead
of the password. Connections that are already authenticated stay open.`

const userSetExamples = `  oncelog user set billing --server localhost:9092 --generate

  # with a password from a secret store
  pass show billing |
      oncelog user set billing --server localhost:9092 --password-file -`

const userDeleteHelp = `Delete a user's passwords. Its ACLs remain until you run 'oncelog acl remove'.`

const userDeleteExamples = `  oncelog user delete billing --server localhost:9092`

const aclHelp = `Manage the ACLs of a running broker, which may be oncelog, Apache Kafka or any
other. An ACL allows or denies a user one operation on a topic, a group, a
transactional id or the cluster. A denial overrides any permission.`

const aclListHelp = `List all ACLs, or those that match the flags. Names are compared literally, so
--topic orders does not show the ACLs for * or for a prefix.`

const aclListExamples = `  oncelog acl list --server localhost:9092 --user billing`

const aclAddHelp = `Add an ACL for each operation on each resource.

--producer allows write, describe and create on topics, and write and describe
on transactional ids. --consumer allows read and describe on topics, and read on
groups.`

const aclAddExamples = `  oncelog acl add --server localhost:9092 --user billing --consumer \
      --topic orders --group billing

  # write to all topics whose names begin with invoices, in transactions
  oncelog acl add --server localhost:9092 --user billing --producer \
      --prefixed --topic invoices --transactional-id billing`

const aclRemoveHelp = `Remove the ACLs that match the flags and allow access. With --deny, remove those
that deny access instead. --dry-run shows them without removing them.`

const aclRemoveExamples = `  oncelog acl remove --server localhost:9092 --user billing --dry-run

  # only its right to write to one topic
  oncelog acl remove --server localhost:9092 --user billing --topic orders \
      --operation write`

const configHelp = `Show and change the configurations of topics, groups and brokers, by Kafka's
names. The broker may be oncelog, Apache Kafka or any other.`

const configShowHelp = `Show the configurations that differ from their defaults, or the named ones, and
where each value is from. The broker does not reveal secrets.`

const configShowExamples = `  oncelog config show --server localhost:9092 --topic orders

  # all that a broker has
  oncelog config show --server localhost:9092 --node 1 --all`

const configSetHelp = `Set configurations. If the broker refuses one of them, none is changed.`

const configSetExamples = `  oncelog config set retention.ms=86400000 --server localhost:9092 \
      --topic orders

  # for all topics that do not set their own
  oncelog config set log.retention.ms=604800000 --server localhost:9092 \
      --defaults

  # more lines in the log of broker 1
  oncelog config set root=DEBUG --server localhost:9092 --logger 1`

const configUnsetHelp = `Reset configurations to their defaults. If the broker refuses one of them, none
is changed.`

const configUnsetExamples = `  oncelog config unset retention.ms --server localhost:9092 --topic orders`
