package clustersim

import (
	"path"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/verdict"
)

// checkImage checks the files that a node has left; see rig.CheckImage. They need not be sound if a fault has
// changed them, or while the node waits for a copy from another one.
func (w *world) checkImage(m *machine) {
	d := datadir.Read(m.files, dir, "")
	if !d.Manifest.IsMember() {
		return
	}
	healthy := !m.tampered && !m.rotten && !d.Checkpoints.Incomplete() && len(d.Checkpoints.Damaged()) == 0
	if err := rig.CheckImage(m.files, dir, w.now, w.seed+uint64(w.now.UnixNano())+uint64(m.number), healthy); err != nil {
		w.fail("the files of node %d: %v", m.number, err)
	}
}

// A node that cannot reach the others keeps refusing a partition that has lost its end, over all kinds of
// restarts. It repairs the partition from them afterwards, and keeps no record of the refusal.
func TestDamage_StaysRefusedUntilHealed(t *testing.T) {
	play(t, func(w *world) {
		m, _ := running3(w)
		w.restartAll()
		victim := w.followers()[0].machine
		victim.process.stop()
		stored := w.storedBatches(victim, events[0])
		w.cutIn(victim, stored[len(stored)-1])
		w.must(rig.Directory(victim.files, dir, w.now).StableAfter(w.seed, verdict.CleanStop, verdict.Kill, verdict.PowerLoss))
		w.isolate(victim)
		for _, end := range []func(*process){(*process).stop, (*process).kill, (*process).cutPower} {
			p := w.boot(victim)
			w.sleep(time.Second)
			end(p)
			if _, err := victim.files.Stat(path.Join(dir, datadir.RefusedFile)); err != nil {
				w.fail("node %d has forgotten the damage: %v", victim.number, err)
			}
		}
		w.mendLinks()
		w.boot(victim)
		w.awaitSync()
		m.check()
		if _, err := victim.files.Stat(path.Join(dir, datadir.RefusedFile)); err == nil {
			w.fail("node %d still has %s", victim.number, datadir.RefusedFile)
		}
	})
}
