package tiersim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log/bucket"
	"github.com/oncelog/oncelog/txn"
)

// weather is what happens during a round.
type weather int

const (
	calm   weather = iota
	busy           // clients continue between the requests
	stormy         // also, requests fail
	deadly         // the process dies
	weathers
)

// origin is what is known of a point.
type origin struct {
	models  []model   // during its round; the point must be one of them
	clients [2]client // of the original when the round began
	damaged bool      // a fault may have changed its object
}

// observed runs some work with the bucket, and notes the points that appear.
func (s *site) observed(w weather, work func() error) error {
	o := &origin{models: []model{s.model.clone()}, clients: s.clients}
	s.bucket.SetFaults(func(r membucket.Request) membucket.Fault { return s.fault(w, r, o) })
	err := work()
	s.bucket.SetFaults(nil)
	s.note("  %v", err)
	for _, name := range s.history.bucket.Names() {
		if id, ok := pointID(name); ok && s.origins[id] == nil {
			s.note("  new point %s", id)
			s.origins[id], s.saved = o, len(o.models[0].logs[fast])
			s.count.Points++
		}
	}
	return err
}

// round lets a store do its work with the bucket.
func (s *site) round(w weather) {
	s.note("%s: a round in weather %d", s.name, w)
	s.count.Rounds++
	if w == deadly {
		s.disk.CrashIn(s.rng.IntN(150), s.chance(0.5))
	}
	err := s.observed(w, func() error { return s.store.SyncTier(ctx) })
	switch {
	case w == deadly:
		s.crash()
	case err != nil && w != stormy && !(s.mayBeDamaged && errors.Is(err, oncelog.ErrRestorePointDamaged)):
		s.fail("%s: a round without faults: %v", s.name, err)
	case w == calm && s.store.Metrics().Tier.RestorePoints.Current.UnixMilli() != s.now:
		s.fail("%s: after a round without faults, the restore points are at %+v", s.name, s.store.Metrics().Tier.RestorePoints)
	case w == calm && s.chance(0.2):
		s.restore(s.newestOf(s), []model{s.model.clone()}).abandonAndForget()
	}
}

// pointID returns the id of the point that an object describes, by the documented form of its name.
func pointID(name string) (string, bool) {
	_, last, found := strings.Cut(name, "/points/")
	if parts := strings.Split(last, "-"); found && len(parts) == 4 {
		return strings.TrimLeft(parts[0], "0") + "-" + parts[3], true
	}
	return "", false
}

// fault decides on one request of a round.
func (s *site) fault(w weather, r membucket.Request, o *origin) (f membucket.Fault) {
	f.Elsewhere = s.detour.next()
	if w == deadly && !s.disk.Dead && s.chance(0.05) {
		s.disk.Die(faultfs.Op{})
		return membucket.Fault{Err: rig.ErrCrashed, Applied: s.chance(0.5)}
	}
	if s.disk.Dead {
		return membucket.Fault{Err: rig.ErrCrashed}
	}
	for (w == busy || w == stormy) && s.chance(0.3) {
		s.write()
		o.models = append(o.models, s.model.clone())
	}
	if w != stormy || !s.chance(0.1) {
		return f
	}
	s.count.Faults++
	_, isPoint := pointID(r.Name)
	switch n := s.rng.IntN(6); {
	case n < 2 && r.Op == membucket.OpPut && !strings.HasPrefix(r.Name, "claims/"):
		f.Flip, f.Cut, s.flipped[r.Name] = n == 0, n == 1, true
		o.damaged = o.damaged || isPoint
		s.mayBeDamaged = s.mayBeDamaged || o.damaged
	case n < 1 && r.Op == membucket.OpGet && !s.flipped[r.Name]: // a second flip would undo the first
		f.Flip = true
	default:
		f.Err, f.Applied = pick(s.history, []error{membucket.ErrInjected, bucket.ErrThrottled, bucket.ErrDenied, context.DeadlineExceeded}), s.chance(0.5)
	}
	s.note("  request %d fails: %+v", r.Op, f)
	return f
}

func (h *history) points() []oncelog.RestorePoint {
	points, err := oncelog.RestorePoints(ctx, h.bucket)
	h.must(err, "list the points")
	return slices.DeleteFunc(points, func(p oncelog.RestorePoint) bool {
		if p.Err != nil && !h.origins[p.ID].damaged {
			h.fail("point %s: %v", p.ID, p.Err)
		}
		return p.Err != nil
	})
}

func (h *history) newestOf(s *site) string {
	for _, p := range slices.Backward(h.points()) {
		if p.Store == s.store.Metrics().Tier.Store {
			return p.ID
		}
	}
	h.fail("%s has no point", s.name)
	return ""
}

// restore restores a point, and checks that the result is one of some models.
func (h *history) restore(id string, models []model) *site {
	h.count.Restores++
	// A restore skips producer ids by the age of its point. The clock is so slow here that two copies
	// would often have the same age to the millisecond, and then the same ids.
	points := h.points()
	if i := slices.IndexFunc(points, func(p oncelog.RestorePoint) bool { return p.ID == id }); i >= 0 {
		for slices.Contains(h.ages, h.time().Sub(points[i].Time)) {
			h.now++
		}
		h.ages = append(h.ages, h.time().Sub(points[i].Time))
	}
	files := vfs.NewMem()
	_, err := oncelog.Restore(ctx, h.bucket, dir, oncelog.RestoreOptions{Point: id, FS: files, Now: h.time})
	h.must(err, "restore %s", id)
	return h.openRestored(id, files.CrashClone(vfs.CrashOptions{}), models)
}

func (h *history) openRestored(id string, files *vfs.Mem, models []model) *site {
	h.now++ // no two restores of a point begin at the same time
	s := h.newSite(files, model{})
	h.note("%s is restored from %s", s.name, id)
	for i, c := range h.origins[id].clients {
		_, err := s.store.Transactions().End(ctx, fmt.Sprint("client", i), c.producer, txn.EndOptions{Commit: false, TV2: true})
		if c.ready && err == nil {
			h.fail("%s accepts the producer %v of its original", s.name, c.producer)
		}
	}
	v, err := look(s.store)
	h.must(err, "%s, restored from %s", s.name, id)
	var differences []error
	for _, m := range models {
		if err = m.compare(v, nil); err == nil {
			s.model = m.clone()
			return s
		}
		differences = append(differences, err)
	}
	h.fail("%s, restored from %s, is the original at no instant:\n%v", s.name, id, errors.Join(differences...))
	return nil
}

// interruptRestore kills a restore at some operation of its disk.
func (h *history) interruptRestore(id string) {
	before, files := h.bucket.Names(), vfs.NewMem()
	var left *vfs.Mem
	// The workers of a restore run at the same time, so this step does not replay exactly.
	at := h.rng.IntN(1500)
	disk := faultfs.New(files, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.N == at {
			left = files.CrashClone(vfs.CrashOptions{KeepUnsynced: float64(at % 2)})
		}
		if op.N >= at {
			return rig.ErrCrashed
		}
		return nil
	}})
	_, err := oncelog.Restore(ctx, h.bucket, dir, oncelog.RestoreOptions{Point: id, FS: disk, Now: h.time})
	if err != nil && !slices.Equal(before, h.bucket.Names()) {
		h.fail("a restore that has failed leaves objects: %v", err)
	}
	if left == nil || err == nil {
		h.must(err, "restore %s", id)
		h.openRestored(id, files.CrashClone(vfs.CrashOptions{}), h.origins[id].models).abandonAndForget()
		return
	}
	h.count.Interrupted++
	for _, name := range []string{dir, dir + ".partial"} {
		if s, err := oncelog.Open(name, oncelog.Options{FS: left, ReadOnly: true}); err == nil {
			topics := len(s.Topics())
			_, err := read(s, plain, oncelog.ReadUncommitted)
			if closed := s.Close(ctx); topics > 0 && (err != nil || closed != nil) {
				h.fail("an interrupted restore leaves %s, which opens with %d topics: %v, %v", name, topics, err, closed)
			}
		}
	}
}
