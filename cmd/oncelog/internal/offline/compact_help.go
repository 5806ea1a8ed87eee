package offline

const compactHelp = `Compact topics with cleanup.policy=compact in a log directory that is not in
use. Only the newest record of each key is kept, at its offset. A running broker
does this by itself when half of a partition is new. This command does it
immediately, by the same rules.

The command skips the active segment (unless you pass --active), everything from
the first ongoing transaction on, and records younger than
min.compaction.lag.ms. CLEAN_TO shows where the skipped part begins. A tombstone
is removed delete.retention.ms after the first run that saw it. Time in which
the directory is not in use counts for at most a tenth of that.

Removed records cannot be restored. --dry-run shows how many would be removed,
without writing or taking a lock. If it needs more than one round, a real run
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
