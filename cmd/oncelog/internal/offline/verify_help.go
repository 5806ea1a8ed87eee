package offline

import "github.com/oncelog/oncelog/cmd/oncelog/internal/ui"

const verifyHelp = `Read every batch of every partition, and check it against its checksum, its
records, the neighboring batches, the indexes, the producer snapshots, the
leader epochs and the checkpoints. DIR is a log directory, or one partition's
directory.

Findings are of three kinds, and only damage makes the exit status 1:

  damage   files contradict themselves or each other
  warning  nothing is damaged, but something may go wrong, such as a batch that
           Kafka stored and that a consumer cannot read
  note     a harmless finding, such as a torn tail that recovery will cut

If the directory was not closed cleanly, invalid bytes above the recovery point
are a torn tail, and are not damage. Empty batches at offsets whose records are
in the bucket are damage, which 'oncelog repair' with --tier fixes.

With --tier, also download and check every restore point in the bucket, and the
tiered segments of the newest point and of each DIR. If an object of a restore
point has changed, delete it: within an hour a running store uploads its bytes
again for a new point. A tiered segment has no other copy once its local one is
gone, so put the object back from the versions or a backup of the bucket.

` + ui.ReadsOnlyHelp + `
Ctrl-C stops, and shows what was found so far.

Exit status: 0 no damage, 1 damage found, 2 could not check everything (wrong
usage included), or stopped.`

const verifyExamples = `  # a whole log directory
  oncelog verify /var/lib/kafka/data

  # one partition, one topic
  oncelog verify /var/lib/kafka/data/orders-0
  oncelog verify /var/lib/kafka/data --topic orders

  # the restore points and the tiered segments in a bucket
  oncelog verify --tier s3://history/prod

  # all damage, as JSON
  oncelog verify /var/lib/kafka/data -o json |
      jq -c 'select(.severity == "damage")'`
