package quotacmd

const quotaHelp = `Manage the client quotas of a running broker, which may be oncelog, Apache Kafka
or any other. A broker slows down a client that exceeds its quota, and drops no
records.

` + kindsHelp + `

Exit status: 0 done, 2 any error.`

const kindsHelp = `  producer_byte_rate        bytes produced per second, such as 10MiB
  consumer_byte_rate        bytes fetched per second
  request_percentage        time spent on requests; 100 is one whole thread
  controller_mutation_rate  partitions created or deleted per second
  connection_creation_rate  new connections per second from one IP address`

const quotaExamples = `  oncelog quota list --server localhost:9092
  oncelog quota set producer_byte_rate=10MiB --user billing \
      --server localhost:9092
  oncelog quota delete --user billing --server localhost:9092`

const listHelp = `List all quotas, or those that have the user, the client id or the address of
the flags. Quotas that take precedence come first.

A table shows ` + defaultText + ` for a default, and ` + absentText + ` if the quota does not depend on
the column. In JSON the name is null in both cases, and a field such as
"default_user" is true for a default. "value" is a number without a unit.`

const listExamples = `  oncelog quota list --server localhost:9092

  # the quotas of one user, alone or with a client id
  oncelog quota list --user billing --server localhost:9092`

const setHelp = `Set quotas for a user, a client id, a user together with a client id, or an IP
address. If the broker refuses one of them, none is changed.

` + kindsHelp + `

All clients that match the flags share the quota. A default gives each user,
client id or address a quota of its own of that size. For each quota, the first
of these that is set applies to a client:

  1. its user, with its client id, the default client id, or no client id
  2. the default user, in the same order
  3. its client id, or the default client id

Clients choose their ids, so only a quota for a user restrains a client that
does not cooperate. Clients that do not authenticate are the user ANONYMOUS.`

const setExamples = `  oncelog quota set producer_byte_rate=10MiB consumer_byte_rate=20MiB \
      --user billing --server localhost:9092

  # for each user without a quota of its own
  oncelog quota set request_percentage=50 --default-user --server localhost:9092

  # new connections from each address
  oncelog quota set connection_creation_rate=20 --default-ip \
      --server localhost:9092`

const deleteHelp = `Delete the named quotas of the clients that the flags name, or all their quotas
if no quota is named. The flags must match exactly: --user alone does not delete
the quotas of that user together with a client id. A default may apply to the
clients afterwards.`

const deleteExamples = `  oncelog quota delete producer_byte_rate --user billing --server localhost:9092

  # all quotas of the default user
  oncelog quota delete --default-user --server localhost:9092`
