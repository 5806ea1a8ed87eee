package clustersim

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// survivor is what would be left if all other nodes were lost at some moment.
type survivor struct {
	name    string
	files   *vfs.Mem
	bucket  *membucket.Bucket   // nil: the cluster has none
	shown   map[partition]int64 // the ends of the partitions that the node had shown
	records map[place]fact      // of the ledger of its cluster
	// excused is set if the node had no whole state to return to, so that the detach may report a loss instead.
	excused  bool
	readOnly bool // its disk cannot be written, so it needs a backup
	// unsynced has the partitions whose write-back has failed. The node may have recorded that I/O error as damage,
	// but they must still have their records.
	unsynced []string
}

// readOnlyNode is a file system in which the directory "node" cannot be locked, as on a read-only mount.
type readOnlyNode struct{ vfs.Wrapper }

func (r readOnlyNode) Lock(name string) (io.Closer, error) {
	if path.Base(path.Dir(name)) == "node" {
		return nil, syscall.EROFS
	}
	return r.FS.Lock(name)
}

// survivorsMax limits the survivors of one history, because each takes a detach and a check.
const survivorsMax = 4

// survive keeps the files of a machine as a crash at this moment would leave them.
func (w *world) survive(m *machine) *survivor {
	s := &survivor{name: fmt.Sprintf("node %d at %.4f", m.number, w.now.Sub(epoch).Seconds()), files: m.files.KillClone(), shown: maps.Clone(m.shown)}
	s.excused = m.tampered || m.rotten || m.wasFull || len(m.shown) == 0 || m.saw(node.EventCopy, takesEntriesFirst)
	s.records = w.ledger.records
	s.unsynced = slices.Clone(m.unsynced)
	if w.chance(0.5) {
		s.files = m.files.CrashClone(vfs.CrashOptions{Rand: w.rng, KeepUnsynced: w.rng.Float64(), Tear: true})
	}
	s.files.SetCapacity(0)
	if w.storage != nil {
		s.bucket = w.storage.Clone()
	}
	w.note("%s is a survivor", s.name)
	return s
}

// loseMajority is the fault of a history. The history goes on, and checks at its end what the node would have given.
func (h *history) loseMajority(p *process) { p.survivesIn = 1 + h.rng.IntN(100) }

// countToSurvival is called before each operation on the disk.
func (p *process) countToSurvival() {
	if p.survivesIn == 0 {
		return
	}
	p.survivesIn--
	if w := p.w; p.survivesIn == 0 && len(w.survivors) < survivorsMax && !p.syncFailed {
		w.survivors = append(w.survivors, w.survive(p.machine))
	}
}

// noticeCopy makes the node a survivor at a random step of a copy that has just begun.
func (p *process) noticeCopy(e node.Event) {
	begins := e.Kind == node.EventCopy && strings.Contains(e.Text, " copies ")
	if w := p.w; begins && w.losesMajority && len(w.ledger.records) > 0 {
		p.survivesIn = 1 + w.rng.IntN(pick(w, []int{200, 600}))
	}
}

// outlastRaftLog keeps a node down until the others have dropped the entries that it lacks.
func (h *history) outlastRaftLog(p *process) {
	if p.losesPower = h.chance(0.5); h.chance(0.5) {
		p.stop()
	}
	p.kill()
	h.sleep(25 * time.Second) // an erasure begins, and waits for the node in vain
	h.revive(p.machine)
}

// checkSurvivors follows the manual for each survivor, and founds a new cluster from the last one.
func (w *world) checkSurvivors() {
	var last *survivor
	w.losesMajority = false
	for _, s := range w.survivors {
		if w.rescue(s) {
			last = s
		}
	}
	if last != nil {
		w.foundFrom(last)
	}
}

// rescue makes a plain store of a survivor, by a backup or by a detach that may crash. It checks that store, and
// reports whether it has whole transactions.
func (w *world) rescue(s *survivor) (whole bool) {
	w.counts.Survivors++
	options := func(fsys vfs.FS) oncelog.Options {
		o := w.storeOptions(fsys)
		o.Tier = oncelog.TierOptions{} // the commands have no bucket
		return o
	}
	var found node.Detached
	var err error
	if w.chance(0.3) || s.readOnly {
		w.must(s.files.Rename(dir, "node"))
		var files vfs.FS = s.files
		if s.readOnly {
			files = readOnlyNode{vfs.Wrapper{FS: files}}
		}
		found, err = node.BackupStopped(ctx, "node", dir, options(files))
	} else {
		disk := rig.NewDisk(s.files, rand.New(rand.NewPCG(w.seed, w.rng.Uint64())), func() time.Time { return w.now })
		disk.Died = func(faultfs.Op) { s.files = disk.AfterCrash(w.chance(0.5), false) }
		disk.CrashIn(w.rng.IntN(1500), false)
		if found, err = node.Detach(ctx, dir, options(disk.FS)); disk.Dead {
			w.note("the detach of %s has crashed", s.name)
			first := found
			found, err = node.Detach(ctx, dir, options(s.files))
			if err != nil && strings.Contains(err.Error(), "a plain store already") {
				found = first // It has crashed after its last change, and a refusal has no result.
				found.Torn, err = datadir.ReadTorn(s.files, dir)
			}
			found.RolledBack = found.RolledBack || first.RolledBack
		}
	}
	found.Damaged = slices.DeleteFunc(found.Damaged, func(tp oncelog.TopicPartition) bool { return slices.Contains(s.unsynced, tp.String()) })
	lacks := errors.Is(err, node.ErrRefused) || errors.Is(err, oncelog.ErrManifest) || found.Lost != nil || len(found.Torn) > 0 || len(found.Damaged) > 0
	if s.excused && (lacks || (err != nil && len(s.shown) == 0)) {
		return false
	}
	if err != nil || lacks {
		w.fail("%s gives %+v, %v", s.name, found, err)
	}
	if found.RolledBack {
		w.counts.Rollbacks++
	}
	o := options(s.files.KillClone())
	if s.bucket != nil {
		o.Tier.Bucket = s.bucket.Clone()
	}
	store, err := oncelog.Open(dir, o)
	// A store from before the cluster had its identity in the bucket cannot know that the bucket is its own.
	predatesBucket := errors.Is(err, oncelog.ErrTierOwner) && !w.hasTierIdentity(s)
	if predatesBucket {
		store, err = oncelog.Open(dir, options(s.files.KillClone()))
	}
	if err == nil {
		err = errors.Join(w.checkRescued(s, store), store.Close(ctx))
	}
	if _, rotten := errors.AsType[*oncelog.CorruptionError](err); rotten && s.excused { // the node had not noticed it yet
		return false
	}
	if err != nil {
		w.fail("the store of %s, after %+v: %v", s.name, found, err)
	}
	return !s.excused && !predatesBucket
}

// hasTierIdentity reports whether the manifest of a survivor names its identity in the bucket.
func (w *world) hasTierIdentity(s *survivor) bool {
	manifest, err := vfs.ReadFile(s.files, path.Join(dir, datadir.ManifestFile), 1<<30)
	w.must(err)
	return strings.Contains(string(manifest), strconv.Quote(tier.Property))
}

// checkRescued returns an error unless a store has whole transactions, and all that its node had shown.
func (w *world) checkRescued(s *survivor, store *oncelog.Store) error {
	for _, in := range slices.SortedFunc(maps.Keys(s.shown), func(a, b partition) int { return a.Compare(b.TopicPartition) }) {
		if strings.HasPrefix(in.Topic, "topic") || s.excused { // the former are deleted, and a repair may be undone
			continue
		}
		part, err := store.Find(in.TopicPartition)
		if err != nil {
			return err
		}
		ends, err := part.Offsets()
		if err != nil {
			return err
		}
		if ends.LogEnd < s.shown[in] {
			return fmt.Errorf("%s ends at %d, and the node had shown it up to %d", in.TopicPartition, ends.LogEnd, s.shown[in])
		}
		next, changed := ends.LogStart, false
		err = scan(part, next, s.shown[in], log.ReadOptions{}, func(b batch.Batch, r *batch.Record, _ []index.AbortedTxn) {
			known, seen := s.records[place{in, r.Offset}]
			changed = changed || (seen && known != factOf(b, r)) || (r.Offset != next && in.TopicPartition != latest)
			next = r.Offset + 1
		})
		if err != nil || changed {
			return errors.Join(fmt.Errorf("%s does not have the records that the node had shown", in.TopicPartition), err)
		}
	}
	return checkWhole(store)
}

// checkWhole returns an error unless each transaction is in both of its partitions and in the offset of its group, or
// in none of them.
func checkWhole(s *oncelog.Store) error {
	for _, kind := range []struct {
		partitions   [2]oncelog.TopicPartition
		group, value string
	}{{events, group, "transactor/"}, {orders, serviceID, ""}} {
		var values [2][]string
		for i, tp := range kind.partitions {
			list, err := committed(s, tp)
			if err != nil && !errors.Is(err, oncelog.ErrUnknownPartition) {
				return err
			}
			for _, e := range list {
				if strings.Contains(e.value, kind.value) {
					values[i] = append(values[i], e.value)
				}
			}
		}
		offsets, err := s.Groups().Fetch(ctx, nil, kind.group, events[:1], false)
		if err != nil {
			return err
		}
		n, offset := len(values[0]), offsets[0].Offset
		offsetFits := offset == int64(n)-1
		if kind.group == serviceID && n > 0 { // its offset is the number of the last order
			offsetFits = fmt.Sprint(offset) == values[0][n-1]
		}
		if n != len(values[1]) || !offsetFits {
			return fmt.Errorf("%s has %d and %d transactions, and their group is at %d", kind.partitions[0].Topic, n, len(values[1]), offset)
		}
	}
	return nil
}

// foundFrom replaces the cluster by a new one that a rescued store founds.
func (w *world) foundFrom(s *survivor) {
	w.note("%s founds a new cluster", s.name)
	for _, p := range w.processes() {
		p.cutPower()
	}
	w.sleep(5 * time.Second) // until late messages have arrived
	w.machines, w.ledger = nil, newLedger()
	if s.bucket != nil {
		w.storage = &storage{Bucket: s.bucket}
		w.storage.SetClock(func() time.Time { return w.now })
	}
	w.build(3)
	w.machines[1].files = s.files
	w.startAll()
	w.awaitSync()
	for _, p := range w.processes() {
		p.call(nil, func(n *node.Node) error { return n.Confirm(ctx) })
		if err := p.use(p.node.Role(), time.Minute, checkWhole); err != nil {
			w.fail("node %d of the new cluster: %v", p.number, err)
		}
	}
}
