package offline

const repairHelp = `Read a log directory whole, and show what a repair would keep, cut and skip.
With --apply, do it: then every partition opens for writing again, here and in
Apache Kafka. The directory must not be in use.

DIR is a log directory; name all directories of a broker that has several
(log.dirs).

A damaged batch costs only that batch. All others keep their offsets, and an
empty batch covers the lost ones, so that consumers continue after it. Each
line below a partition is one damaged place:

  restore   a header or a bit of a marker was wrong: nothing is lost
  cut       the bytes are not a batch: the named offsets have no records now
  skip      a segment or the end of the log is missing: the same
  rebuild   an index, snapshot or epoch file is wrong: it is made anew
  leave     nothing shows whether this is damage: it stays as it is

If a transaction loses records or its marker, the repair names it, with the
outcome that readers see afterwards. oncelog aborts transactions that are still
ongoing when it opens the directory. If __transaction_state or
__consumer_offsets loses records, the repair names the transactional ids and
groups whose newest record may be lost: check them before you continue.

A copy of each replaced or removed file is kept: for a partition in
oncelog.repair.TIME inside its directory, with a README that says how to put it
back; for files of the log directory itself beside them, as FILE.TIME.kept.
Remove the copies when you no longer need them.

If a run is interrupted or finds no space, the directory is no worse than
before: run it again. If there is a good copy of the partition (a replica, a
backup), use that instead: a repaired partition differs from its replicas, and
Kafka does not notice.

Exit status: 0 nothing is damaged, or all is repaired, 1 there is damage
(without --apply), or some of it cannot be repaired, 2 not done (in use, no
permission, no space, wrong usage).`

const repairExamples = `  # what is damaged, and what a repair would do
  oncelog repair /var/lib/kafka/data

  # do it
  oncelog repair /var/lib/kafka/data --apply

  # which offsets lose their records
  oncelog repair /var/lib/kafka/data -o json |
      jq -c 'select(.kind == "step" and .lost_offsets > 0)'`
