package clustersim

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/bucket"
)

// tieredOneIn is the share of the histories whose cluster has a bucket.
const tieredOneIn = 5

// storage is the bucket of a cluster.
type storage struct {
	*membucket.Bucket
	stormy bool // requests fail, and uploads take long enough for their node to lose the lead
	// wrong gets the requests of all nodes instead, unless it is nil.
	wrong *membucket.Bucket
}

// addBucket gives the nodes that start from now on a bucket, and makes newModel tier the topic events.
func (w *world) addBucket() {
	w.storage = &storage{Bucket: membucket.New()}
	w.storage.SetClock(func() time.Time { return w.now })
}

// bucketOf returns the access of a process to the bucket.
func (w *world) bucketOf(p *process) bucket.Bucket {
	b := w.storage.Handle()
	b.SetFaults(func(r membucket.Request) (f membucket.Fault) {
		f.Elsewhere = w.storage.wrong
		if r.Op == membucket.OpGet && strings.Contains(r.Name, "/segments/") { // the ledger reads outside of any task
			return f
		}
		if !p.dead && p.node.Err() != nil { // with an ended context, the seed does not decide whether a request is made
			return f
		}
		if w.storage.stormy && r.Op == membucket.OpPut && w.chance(0.1) {
			w.sleep(w.duration(pick(w, []time.Duration{30 * time.Millisecond, 30 * time.Millisecond, 2 * time.Second})))
		}
		if p.dead {
			return membucket.Fault{Err: rig.ErrCrashed, Applied: w.chance(0.5)}
		}
		if w.storage.stormy && w.chance(0.05) {
			return membucket.Fault{Err: membucket.ErrInjected, Applied: w.chance(0.5)}
		}
		return f
	})
	return b
}

// syncTier lets the leader do the work of its bucket, and returns the id of its store.
func (w *world) syncTier() string {
	return insist(w, "sync the bucket", func(s *oncelog.Store) (string, error) {
		err := s.SyncTier(ctx)
		return s.Metrics().Tier.Store, err
	})
}

func (w *world) restore(o oncelog.RestoreOptions) *vfs.Mem {
	files := vfs.NewMem()
	o.FS, o.Now = files, func() time.Time { return w.now }
	_, err := oncelog.Restore(ctx, w.storage.Bucket, dir, o)
	w.must(err)
	w.counts.Restores++
	return files
}

// checkPoint checks that a point has only committed records, and both or none of each transaction.
func (m *model) checkPoint(id string) error {
	s, err := oncelog.Open(dir, m.w.storeOptions(m.w.restore(oncelog.RestoreOptions{Point: id})))
	if err != nil {
		return err
	}
	defer s.Close(ctx) // the directory is dropped
	var transactions [len(events)]int64
	for i, tp := range events {
		got, err := committed(s, tp)
		if errors.Is(err, oncelog.ErrUnknownPartition) { // the point is from before the topic
			return nil
		} else if err != nil {
			return err
		}
		for _, e := range got {
			if !slices.Contains(m.records[tp], e) {
				return fmt.Errorf("it has %+v in %s, which was not committed", e, tp)
			}
			if strings.Contains(e.value, "transactor/") {
				transactions[i]++
			}
		}
	}
	offsets, err := s.Groups().Fetch(ctx, nil, group, events[:1], true)
	if err == nil && (transactions[0] != transactions[1] || offsets[0].Offset != transactions[0]-1) {
		err = fmt.Errorf("its partitions have %v transactions, and the group is at %d", transactions, offsets[0].Offset)
	}
	return err
}

// loseAllDisks replaces the cluster by one that is founded from the bucket, which must have all.
func (m *model) loseAllDisks() {
	w := m.w
	store := w.syncTier()
	points, err := oncelog.RestorePoints(ctx, w.storage.Bucket)
	w.must(err)
	for range 2 {
		if p := pick(w, points); m.checkPoint(p.ID) != nil {
			w.fail("point %s of %v: %v", p.ID, p.Time, m.checkPoint(p.ID))
		}
	}
	w.note("all disks are lost")
	for _, p := range w.processes() {
		p.cutPower()
	}
	w.sleep(5 * time.Second) // until late messages have arrived
	w.machines = nil
	clear(w.ledger.leaders)
	// The token of a point is recorded after its cut, so the new cluster uses that offset again.
	w.ledger.records = maps.Clone(w.ledger.records) // The survivors keep those of the old cluster.
	maps.DeleteFunc(w.ledger.records, func(at place, _ fact) bool { return at.TopicPartition == tier.StatePartition })
	w.build(3)
	w.machines[0].files = w.restore(oncelog.RestoreOptions{Store: store})
	w.startAll()
	m.check()
	m.newTransactor("transactor").transact(true)
	m.check()
	if w.syncTier() == store {
		w.fail("the restored cluster writes as the store %s, like its original", store)
	}
}

// A new leader has other segments than the old one, and must still continue with its packs.
func TestTier_NewLeaderContinuesRestorePoints(t *testing.T) {
	play(t, func(w *world) {
		w.addBucket()
		m, p := running3(w)
		large := oncelog.TopicPartition{Topic: "large"}
		m.create(large.Topic, oncelog.TopicConfig{Partitions: 1})
		for range 8 {
			p.write(large, "", 100<<10)
			p.write(events[0], "", 10<<10)
		}
		w.syncTier()
		size := func() (bytes int) {
			for _, name := range w.storage.Names() {
				content, _ := w.storage.Content(name)
				bytes += len(content)
			}
			return bytes
		}
		before, old := size(), w.leader()
		old.kill()
		w.awaitLeader(time.Minute, old)
		p.write(large, "", 10)
		if w.syncTier(); size()-before > 50<<10 {
			w.fail("the new leader has added %d bytes to the %d in the bucket", size()-before, before)
		}
		w.startAll()
		m.check()
		m.loseAllDisks()
	})
}

// The last point of a leader has no token. Compaction has removed its end when the cluster reaches its bucket again.
func TestTier_LeadersLastPointIsCompactedAway(t *testing.T) {
	for _, setBack := range []bool{false, true} {
		play(t, func(w *world) {
			w.addBucket()
			m, p := running3(w)
			write := func(n int) {
				for range n {
					p.write(latest, "key", 100)
				}
			}
			write(2)
			id := w.syncTier()
			m.check()
			snapshots, claimed := w.snapshots(), w.storage.Clone()
			write(3)
			m.check()
			if !setBack {
				snapshots = w.snapshots()
			}
			w.syncTier()
			for _, name := range w.storage.Names() {
				if content, _ := w.storage.Content(name); !strings.HasPrefix(name, "claims/") {
					claimed.Set(name, content)
				}
			}
			w.setBack(snapshots)
			w.storage.Bucket, w.storage.wrong = claimed, membucket.New()
			w.startAll()
			p = m.newProducer("second")
			write(8)
			w.restartAll()
			w.do("compact", func(s *oncelog.Store) error {
				_, err := s.Compact(ctx, latest, oncelog.CompactOptions{Active: true})
				return err
			})
			w.storage.wrong = nil
			if now := w.syncTier(); (now != id) != setBack {
				w.fail("the point has more than the disks: %v; the id %s has become %s", setBack, id, now)
			}
			for _, name := range w.storage.Names() {
				if content, _ := w.storage.Content(name); strings.Contains(name, "/points/") && keepsAPoint(w, content) {
					w.fail("the point %s keeps an earlier one", name)
				}
			}
		})
	}
}

func keepsAPoint(w *world, description []byte) bool {
	r, err := gzip.NewReader(bytes.NewReader(description))
	w.must(err)
	var point struct{ Keeps []string }
	w.must(json.NewDecoder(r).Decode(&point))
	return len(point.Keeps) > 0
}

func (w *world) snapshots() (disks []*vfs.Mem) {
	for _, m := range w.machines {
		disks = append(disks, m.files.KillClone())
	}
	return disks
}

// setBack kills all nodes, and gives them earlier disks.
func (w *world) setBack(disks []*vfs.Mem) {
	for _, p := range w.processes() {
		p.kill()
	}
	w.sleep(5 * time.Second) // until late messages have arrived
	for i, m := range w.machines {
		m.files = disks[i]
	}
	clear(w.ledger.leaders)
	clear(w.ledger.records)
}

// Neither the leader nor its successor removes a segment while the disk of the bucket is not mounted.
func TestTier_UnmountedBucketCostsNothing(t *testing.T) {
	play(t, func(w *world) {
		w.addBucket()
		m, p := running3(w)
		fill := func() {
			for range 8 {
				p.write(events[0], "", 10<<10)
			}
		}
		fill()
		store := w.syncTier()
		w.storage.wrong = membucket.New()
		for range 2 {
			fill()
			w.sleep(time.Minute)
			refused := insist(w, "sync the wrong bucket", func(s *oncelog.Store) (bool, error) {
				err := s.SyncTier(ctx)
				return err != nil, err
			}, oncelog.ErrTierOwner)
			if !refused || len(w.storage.wrong.Names()) > 0 {
				w.fail("the mount point has %q, and is refused: %v", w.storage.wrong.Names(), refused)
			}
			old := w.leader()
			old.kill()
			w.awaitLeader(time.Minute, old)
			w.startAll()
		}
		w.storage.wrong = nil
		if now := w.syncTier(); now != store {
			w.fail("the store %s continues as %s", store, now)
		}
		m.check()
		m.loseAllDisks()
	})
}
