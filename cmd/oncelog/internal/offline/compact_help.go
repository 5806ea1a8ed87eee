package offline

const compactHelp = `Compact topics with cleanup.policy=compact in a log directory that is not in
use: of each key only the newest record stays, at its offset. A running store or
broker does this by itself when half of a partition is new; this command does it
at once, by the same rules.

Not compacted are the active segment (but see --active), what follows the start
of an ongoing transaction, and records younger than min.compaction.lag.ms.
CLEAN_TO shows where that begins. A tombstone, which deletes its key, is removed
by a run that comes delete.retention.ms after the first one that saw it. A time
in which the directory is not in use counts for at most a tenth of that.

Removed records are gone for good. --dry-run shows how many that would be; it
writes nothing and takes no lock. If it needs more than one round, a real run
may remove more.

A directory that a crash left is recovered first. A damaged partition stays as
it is and is reported; the others are compacted. Ctrl-C stops safely, and the
next run continues.

Exit status: 0 compacted, 1 some partitions are damaged, 2 not done or not all
(no such topic, not a compacted one, a full disk, wrong usage), or stopped.`

const compactExamples = `  # what would it free?
  oncelog compact /var/lib/oncelog --topic accounts --dry-run

  # up to the newest record
  oncelog compact /var/lib/oncelog --topic accounts --active

  # bytes freed, as JSON
  oncelog compact /var/lib/oncelog --topic accounts -o json |
      jq 'select(.kind == "summary") | .bytes_before - .bytes_after'`
