package clustercmd

import "github.com/oncelog/oncelog/cmd/oncelog/internal/ui"

const clusterHelp = `Three or five brokers are a cluster if each is started with its --node and the
same --cluster. What they acknowledge is on the devices of a majority, and when
the leader fails another one goes on. To replace a disk, start its node on an
empty directory. docs/how-to/cluster.md has the procedures.

--server is the address for Kafka's clients of any node, or of several.

Exit status: 0 done, 1 not all nodes are in sync (status), 2 any other error.`

const clusterExamples = `  # three nodes on this machine
  for N in 1 2 3; do
    oncelog serve --data n$N --listen 127.0.0.1:909$N --node $N \
        --cluster 1=127.0.0.1:9191,2=127.0.0.1:9192,3=127.0.0.1:9193 &
  done
  oncelog cluster status --wait --server 127.0.0.1:9091`

const changeHelpEnd = `

With access rules the user needs Alter on the cluster.

` + ui.ClientHelp + `

Exit status: 0 done, 2 refused, or any other error. After a timeout the change
may have been made: see 'oncelog cluster status'.`

const keyHelp = `Print a new private key with its certificate, as PEM. Give the same file to all
nodes, with --cluster-key: they then use TLS between them, and accept no other
node. A program that has the file can read and change all data. If the output is
a new file, only its owner may read it.

Exit status: 0 done, 2 any error.`

const keyExamples = `  oncelog cluster key > cluster.pem`

const statusHelp = `Show what a node knows of its cluster, and for whom it waits, if it does.

  role          leader, follower, opening (its store), copying (from another
                node), waiting (to found or join the cluster), closing, or down
  in_sync       it votes, has no damage, and was caught up within 2 s
  lag           entries of the Raft log that it has not applied yet; without
                a leader, that it lacks of the newest log of a running node
  last_contact  how long ago it answered
  may_fail      how many more nodes may fail while the cluster serves

` + ui.ClientHelp + `

Exit status: 0 all nodes are in sync, 1 some are not, 2 any other error.`

const statusExamples = `  oncelog cluster status --server a.example:9092

  # before the next node is restarted
  oncelog cluster status --wait --timeout 10m --server a.example:9092`

const addHelp = `Add a node, with the address at which the other nodes reach it. Then start it on
an empty directory: it copies the store, and votes when it has caught up. For a
node that is a member already, this changes the address.` + changeHelpEnd

const addExamples = `  oncelog cluster add 4=d.example:9191 --server a.example:9092`

const removeHelp = `Remove a node, whether it runs or not. If it does, it stops. This is refused if
the other nodes would have no majority in sync.` + changeHelpEnd

const removeExamples = `  oncelog cluster remove 2 --server a.example:9092`

const leadHelp = `Hand the lead to a node that is in sync. Clients see a short pause. A leader
that is stopped with SIGTERM hands the lead over by itself.` + changeHelpEnd

const leadExamples = `  oncelog cluster lead 2 --server a.example:9092`

const upgradeHelp = `Raise the feature level to the highest that the programs of all nodes support.
First restart one node after the other with the new program, each after
'oncelog cluster status --wait'. Until this command a node can go back to the
old program, afterwards it cannot.` + changeHelpEnd

const upgradeExamples = `  oncelog cluster upgrade --server a.example:9092`

const detachHelp = `Apply the whole Raft log of a stopped node, and make its directory a plain
store, which 'oncelog serve' without --cluster and Apache Kafka can open. The
directory cannot return to its cluster.

To leave a cluster without loss, stop its clients, wait for 'oncelog cluster
status --wait', stop all nodes, and detach any one.

If a majority is lost for good, choose a running node whose lag in the status
is 0, stop all, and detach it. What the cluster acknowledged without that node
is lost, and records that it never acknowledged may appear. A million producer
ids are skipped.

Exit status: 0 done, 1 done, but the node had damage and the store may lack
records, 2 any error: the node runs, or DIR is no member's.`

const detachExamples = `  oncelog cluster detach /var/lib/oncelog`
