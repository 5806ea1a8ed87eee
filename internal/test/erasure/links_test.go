package erasure

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestLinks_AreFoundAndCounted shows that the runs of the sweep make links, and that the search looks into them. The
// gauge must have the size of these files, also after a restart.
func TestLinks_AreFoundAndCounted(t *testing.T) {
	sample.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		r := start(t, combination{setting: setting{nodes: 3}, load: load{value: large}})
		r.killFollower()
		r.isLoaded = true
		r.pass(time.Second)
		r.deleteTopic()
		check := func(when string, wantsLinks bool) {
			for _, m := range r.running() {
				var size int64
				for _, name := range r.search(m, large) {
					if strings.HasPrefix(name, filepath.Join(dir, replica.LogDir, "link-")) {
						info, err := m.files.Stat(name)
						r.must(err)
						size += info.Size()
					}
				}
				if gauge := m.node.Status().LinkedBytes; gauge != size || (size > 0) != wantsLinks {
					t.Errorf("%s, %s has links of %d bytes, and its gauge shows %d", when, m, size, gauge)
				}
			}
		}
		r.pass(time.Second)
		check("after the deletion", true)

		for _, m := range r.running() {
			m.kill()
			r.must(m.start())
		}
		r.pass(5 * time.Second)
		check("after a restart", true)

		r.pass(promised - 5*time.Second)
		check("after the erasure", false)
	})
}

// A roll takes several syncs for each partition, which delay all producers. The store rolls once in five seconds to
// rewrite a segment. The erasures of the Raft log are more frequent, and must roll no partition that has only small batches.
func TestLinks_CostNoRolls(t *testing.T) {
	sample.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const rewrites = 12
		r := start(t, combination{setting: setting{nodes: 3}, load: load{value: "small"}})
		r.isLoaded = true
		r.eachSecond = func(s *oncelog.Store) error { return deleteBelow(r.ctx, s, events, -1) }
		r.pass(rewrites * 5 * time.Second)
		for _, m := range r.running() {
			if rolls := m.store().Metrics().Rolls; rolls == 0 || rolls > rewrites {
				t.Errorf("%s has rolled %d segments, want 1 to %d", m, rolls, rewrites)
			}
		}
	})
}

// No entry may refer to a segment with deleted records. Large batches get a new one without waiting for the rewrite.
func TestLinks_LargeBatchesAreSoonWrittenOnceAgain(t *testing.T) {
	sample.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		r := start(t, combination{setting: setting{nodes: 3}, load: load{value: large}})
		r.isLoaded = true
		r.pass(promised)
		r.deleteBelow(events, 1)
		r.pass(time.Second)
		before := map[*machine]int64{}
		for _, m := range r.running() {
			before[m] = m.store().Metrics().WrittenOnceBytes
		}
		r.pass(time.Second)
		for _, m := range r.running() {
			if m.store().Metrics().WrittenOnceBytes == before[m] {
				t.Errorf("%s writes nothing once a second after a deletion", m)
			}
		}
	})
}
