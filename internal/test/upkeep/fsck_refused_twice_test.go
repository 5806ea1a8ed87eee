package upkeep

import (
	"errors"
	"path"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// The tests of this file add a second fault to a refused partition.

func (d *directory) losePoints() {
	d.ok(vfs.Replace(d.mem, path.Join(dir, checkpoint.RecoveryPointFile), []byte("damaged")))
}

func (d *directory) wantRefused(when string) {
	d.Helper()
	if got := d.recover(); !errors.Is(got.refused, log.ErrCorrupt) {
		d.Fatalf("%s, startup finds %+v, want damage", when, got)
	}
}

// The list of refused partitions and the journal know how far a log reached, also without the recovery points.
func TestRefused_PointsAreLost(t *testing.T) {
	for _, r := range refusals(t) {
		for name, o := range map[string]struct{ before, after bool }{
			"start, loss, repair":        {before: true},
			"start, loss, start, repair": {before: true, after: true},
			"loss, start, repair":        {after: true},
		} {
			if !o.before && !strings.Contains(r.name, "large") { // the others have no journal
				continue
			}
			t.Run(r.name+"/"+name, func(t *testing.T) {
				d := r.directory(t)
				if o.before {
					d.restart()
				}
				d.losePoints()
				d.wantRefused("without the points")
				if o.after {
					d.restart()
					d.wantRefused("after another start")
				}
				d.repairUnlisted(r.end)
			})
		}
	}
}

// A backup names a partition whose directory is missing, and knows how far its log reached.
func TestRefused_BackupWithoutTheDirectory(t *testing.T) {
	for _, r := range refusals(t) {
		for name, o := range map[string]oncelog.Options{"running": {}, "read-only": {ReadOnly: true}} {
			t.Run(r.name+"/"+name, func(t *testing.T) {
				d := r.directory(t)
				damaged := d.files()
				d.putBack(nil)
				d.ok(d.mem.Remove(d.path("")))
				s := d.open(o)
				err := s.Snapshot(t.Context(), "copy")
				d.ok(errors.Join(err, s.Close(t.Context())))
				d.ok(errors.Join(d.mem.Rename(dir, "original"), d.mem.Rename("copy", dir), d.mem.Mkdir(d.path(""), 0o755)))
				d.putBack(damaged)
				d.wantRefused("with the damaged directory in the copy")
				d.putBack(r.files)
				d.continuesAt(d.open(oncelog.Options{}), r.end)
			})
		}
	}
}

// After a kill on a full disk, the reserve has the space for changing the list of refused partitions.
func TestRefused_GoodCopyOnFullDisk(t *testing.T) {
	for _, r := range refusals(t) {
		if r.name != "short fsync" {
			continue
		}
		d := r.directory(t)
		s := d.open(oncelog.Options{})
		d.mem = d.mem.KillClone()
		d.ok(s.Close(t.Context()))
		d.putBack(r.files)
		d.mem.SetCapacity(d.mem.Used())
		s = d.open(oncelog.Options{})
		_, err := owner.Inside(s).Log(d.tp)
		d.ok(errors.Join(err, s.Close(t.Context())))
	}
}
