package offline

const restoreHelp = `Rebuild a store in the directory DIR from the newest restore point at URL,
which is the --tier that the broker or cluster was started with. The result has
all topics, committed offsets, configurations, users, ACLs and quotas as of one
instant. What came later is lost. Each transaction is complete, or prepared, or
aborted at the first start.

Tiered segments stay in the bucket, so start the broker on DIR with the same
--tier. The restored store gets an id of its own, which is printed as NEW_STORE,
and can run while the original does. STORE is the id of the original. To restore
a cluster, make DIR the first node of a new cluster.

If several stores have restore points, the command takes the one that continues
the others and still has all their records. Otherwise choose one with --store.
The bucket keeps the objects of each store, also of a lost one or of a trial
restore, until you delete them with --forget.

If the newest point lacks packs or the last segments of a partition, the command
takes an earlier point that has their records. If the earlier points lack these
records too, the command stops and lists them. Choose one with --point.

A row is printed for each difference between the point and the bucket:

  skipped       A newer point lacks objects. Update a mirror, and restore again.
  missing       A tiered segment is gone, and consumers get an error for its
                offsets. Put it back from the bucket's versions or a backup.
  beyond        The original has uploaded newer records than the point has.
                Keep it in the bucket if you may need them.
  unlisted      The bucket has older records that the point does not know.
                'oncelog repair DIR --tier URL' adds them.
  successor     The store was chosen among several, because it continues the
                others. If it was a rehearsal, restore again with --store.
  unregistered  The bucket is read-only, so a running original may delete
                segments that DIR needs. Start it with write access.

DIR must not exist, or have no store in it. It may be a mount point, and keeps
its owner, which the restored files get too. Entries such as lost+found stay.
The store is closed to other users. What was written is removed if the
restore fails or Ctrl-C stops it.
Credentials come from the same places as for 'oncelog serve'. Read access is
enough, but only with write access does a running original keep the point for as
long as the restore takes.

Exit status: 0 done, 1 a restore point is damaged, 2 nothing was restored (no
access, no space, wrong usage), or stopped.`

const restoreExamples = `  oncelog restore s3://history/prod /srv/oncelog
  oncelog serve --data /srv/oncelog --tier s3://history/prod

  # go back to an earlier point
  oncelog restore --list s3://history/prod
  oncelog restore --point 1042-5c0f31d7 s3://history/prod /srv/oncelog

  # delete what the bucket has of a store that will never run again
  oncelog restore --forget 3f9a1c07d2b8e645 --apply s3://history/prod`
