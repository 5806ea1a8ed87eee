package clustercmd

import "github.com/oncelog/oncelog/cmd/oncelog/internal/ui"

const clusterHelp = `Three or five brokers form a cluster if each is started with its own --node and
the same --cluster. Every acknowledged write is on the disks of a majority, and
another node takes over when the leader fails. To replace a disk, start its node
with an empty directory, and keep the old disk until the node is in sync.
docs/how-to/cluster.md has the procedures, and docs/how-to/standby.md those for
a standby at a second site.

--server takes the client address of any node, or of several nodes.

Exit status: 0 done, 1 not all nodes are in sync (status), 2 any other error.`

const clusterExamples = `  # three nodes on this machine
  for N in 1 2 3; do
    oncelog serve --data n$N --listen 127.0.0.1:909$N --node $N \
        --create-topics \
        --cluster 1=127.0.0.1:9191,2=127.0.0.1:9192,3=127.0.0.1:9193 &
  done
  oncelog cluster status --wait --server 127.0.0.1:9091`

const changeHelpEnd = `

With ACLs, the user needs the Alter permission on the cluster.

` + ui.ClientHelp + `

Exit status: 0 done, 2 refused, or any other error. After a timeout the change
may have been made: see 'oncelog cluster status'.`

const keyHelp = `Print a new private key with its certificate, as PEM. Pass the same file to all
nodes with --cluster-key. They then use TLS with each other, and accept no other
node. Any program that has the file can read and change all data. If the output
is a new file, only its owner may read it. With -o json, the field "pem" has the
key.

Exit status: 0 done, 2 any error.`

const keyExamples = `  oncelog cluster key > cluster.pem`

const statusHelp = `Show the state of each node, and what the cluster is waiting for, if anything.

  role          leader, follower, opening (its store), copying (from another
                node), waiting (to form or join the cluster), closing, or down
  in_sync       the node votes, has no damage, and was caught up within 2 s
  lag           Raft entries that the node has not applied yet; without a
                leader, entries that it lacks compared with the newest log
  last_contact  time since the node last responded
  may_fail      how many more nodes may fail without stopping the cluster

Standbys have their own rows, and count neither for --wait nor for the exit
status.

  ready         the standby has no problem
  lag           a failover has all that was acknowledged more than so long ago;
                it is empty while that is unknown

` + ui.ClientHelp + `

Exit status: 0 all nodes are in sync, 1 some are not, 2 any other error.`

const statusExamples = `  oncelog cluster status --server a.example:9092

  # before the next node is restarted
  oncelog cluster status --wait --timeout 10m --server a.example:9092`

const addHelp = `Add a node, with the address at which the other nodes reach it. Then start the
node with an empty directory. It copies the store, and votes once it has caught
up. If the node already belongs to the cluster, this changes its address, and
the node keeps its role.

A standby gets all committed records, but never votes or leads, and nothing
waits for it. It takes over with 'oncelog cluster failover'.` + changeHelpEnd

const addExamples = `  oncelog cluster add 4=d.example:9191 --server a.example:9092

  # a standby at a second site
  oncelog cluster add 4=d.example:9191 --standby --server a.example:9092`

const roleHelp = `Change the role of a node. A standby must be current to become a voter. It
compacts its partitions first, and the command returns when it is in sync.

A voter cannot become a standby while it leads, or if the remaining voters would
not have a majority in sync.

A planned move to another site loses nothing: give its standby a vote, make it
the leader, and make each of the old voters a standby.` + changeHelpEnd

const roleExamples = `  oncelog cluster role 4 voter --timeout 10m --server a.example:9092
  oncelog cluster lead 4 --server a.example:9092
  oncelog cluster role 1 standby --server d.example:9092`

const failoverHelp = `Make a stopped standby the only voter of a new cluster, after its main site is
lost. It has one instant of the old cluster, with the same offsets and whole
transactions. Later records are given up, and the old nodes stop for good once
they reach it. Without --main-is-lost, the command only checks.

  1. Stop the old site, or keep the clients from it.
  2. Stop the standby, fail over, and start it with the same command line.
  3. Move the clients to it, and restart the producers.
  4. Add two nodes with 'oncelog cluster add'.

The command asks the other nodes for two seconds. It refuses if a voter answers,
or a standby that has later records. It also takes the directory of a voter, in
case a site is lost during a move.

  complete_until  the node has at least all that was acknowledged before then

If the command is interrupted, run it again before you start the node.

Exit status: 0 done, or possible, 1 the store has damage: repair it, and run the
command again, 2 refused, or any other error.`

const failoverExamples = `  # what a failover would keep
  oncelog cluster failover /var/lib/oncelog --cluster-key cluster.pem

  oncelog cluster failover /var/lib/oncelog --cluster-key cluster.pem \
      --main-is-lost`

const removeHelp = `Remove a node, which stops if it is running. This is refused if the remaining
nodes would not have a majority in sync.` + changeHelpEnd

const removeExamples = `  oncelog cluster remove 2 --server a.example:9092`

const leadHelp = `Make a node that is in sync the leader. Clients see a short pause. A leader that
receives SIGTERM hands over by itself.` + changeHelpEnd

const leadExamples = `  oncelog cluster lead 2 --server a.example:9092`

const upgradeHelp = `Raise the feature level to the highest level that all nodes support. First
restart the nodes with the new release, one at a time, and run 'oncelog cluster
status --wait' in between. A node can be downgraded until you run this command.` + changeHelpEnd

const upgradeExamples = `  oncelog cluster upgrade --server a.example:9092`

const detachHelp = `Apply the whole Raft log of a stopped node, and make its directory a plain
store, which 'oncelog serve' without --cluster and Apache Kafka can open. The
directory cannot return to its cluster.

To leave a cluster without loss, stop its clients, wait for 'oncelog cluster
status --wait', stop all nodes, and detach any one.

If a majority is permanently lost, choose the running node with the lowest lag,
stop all nodes, and detach that node. Writes that the cluster acknowledged
without it are lost, and unacknowledged records may appear. A million producer
ids are skipped.

A node that was copying from another one returns to its state before that copy,
so that transactions are whole. If it has no such state, it keeps all that it
has, and the file oncelog.torn lists what is missing.

If the command is interrupted, run it again before you start the node.

Exit status: 0 done, 1 done, but the store may lack records or have parts of
transactions, 2 any error: the node runs, has no data, or DIR is not a node's
directory.`

const detachExamples = `  oncelog cluster detach /var/lib/oncelog`
