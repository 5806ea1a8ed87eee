package upkeep

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
)

// newTieredSite returns a store with some points, and with segments that only its bucket has.
func newTieredSite(t *testing.T) *site {
	s := newSite(t, true, oncelog.TopicConfig{Tiered: true, SegmentBytes: 2 << 10, LocalRetentionBytes: 1})
	for range 4 {
		s.grow()
	}
	return s
}

// grow appends a segment's worth of distinct records, and does a round.
func (s *site) grow() {
	for i := range 3 {
		s.append(orders, fmt.Appendf(nil, "%d/%d %s", s.now.Load(), i, strings.Repeat(".", 800)))
	}
	s.after(time.Minute)
}

// on returns the site with another bucket, for restores.
func (s *site) on(b *membucket.Bucket) *site {
	other := *s
	other.bucket, other.options.Tier.Bucket = b, b
	b.SetClock(s.options.Now)
	return &other
}

// restoreFinding restores a point, and returns the findings by their kinds.
func (s *site) restoreFinding(point string) (*site, map[string][]oncelog.RestoreFinding) {
	s.t.Helper()
	found := map[string][]oncelog.RestoreFinding{}
	copied, err := s.restore(oncelog.RestoreOptions{Point: point, Found: func(f oncelog.RestoreFinding) { found[f.Kind] = append(found[f.Kind], f) }})
	must(s.t, err)
	return copied, found
}

func (s *site) removeClaims() {
	for _, name := range s.bucket.Names() {
		if strings.HasPrefix(name, "claims/") {
			s.bucket.Remove(name)
		}
	}
}

func idOf(t *testing.T, s *site) tier.ID {
	id, err := tier.ParseID(s.Metrics().Tier.Store)
	must(t, err)
	return id
}

// A tool copies the folders of the bucket in some order while the store goes on.
func TestRestore_MirrorOfABusyBucket(t *testing.T) {
	sample.Slow(t)
	skipped := 0
	for seed := range sample.Size(200, 16) {
		s, mirror := newTieredSite(t), membucket.New()
		least := len(values(t, s.Store, orders))
		folders := []string{"/packs/", "/points/", "/segments/", "claims/", "claims/"}
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		random.Shuffle(len(folders), func(i, j int) { folders[i], folders[j] = folders[j], folders[i] })
		for _, folder := range folders {
			listed := s.bucket.Names()
			if random.IntN(3) > 0 {
				s.grow()
			}
			for _, name := range listed {
				if content, found := s.bucket.Content(name); found && strings.Contains(name, folder) {
					mirror.Set(name, content)
				}
			}
		}
		point := ""
		if _, err := s.on(mirror.Clone()).restore(oncelog.RestoreOptions{}); err != nil {
			point = completePoint(t, err)
			skipped++
		}
		copied, found := s.on(mirror).restoreFinding(point)
		got, all := values(t, copied.Store, orders), values(t, s.Store, orders)
		if len(got) < least || !slices.Equal(got, all[:len(got)]) {
			t.Fatalf("seed %d: it has %d records, want a prefix of at least %d: %v", seed, len(got), least, found)
		}
		copied.grow()
		copied.grow()
		copied.checkRestores()
	}
	if skipped == 0 {
		t.Error("no mirror had an incomplete point")
	}
}

func TestRestore_NamedPointIsNeverReplaced(t *testing.T) {
	s := newTieredSite(t)
	pack := slices.Max(s.objects("packs"))
	s.bucket.Remove(pack)
	points, err := oncelog.RestorePoints(ctx, s.bucket)
	must(t, err)
	if _, err := s.restore(oncelog.RestoreOptions{Point: points[len(points)-1].ID}); !errors.Is(err, oncelog.ErrRestorePointDamaged) || !strings.Contains(err.Error(), pack) {
		t.Errorf("got %v, want an error that names %s", err, pack)
	}
	if _, err = s.restore(oncelog.RestoreOptions{}); completePoint(t, err) != points[len(points)-2].ID {
		t.Errorf("of %+v it advises: %v", points, err)
	}
}

// Neither a trial copy nor its deletion may take an original without a claim for a forgotten store.
func TestRestore_WithoutAnIntactClaim(t *testing.T) {
	for name, spoil := range map[string]func(*site){
		"missing": (*site).removeClaims,
		"damaged": func(s *site) {
			s.bucket.Set(s.bucket.Names()[slices.IndexFunc(s.bucket.Names(), isClaim)], []byte("rotten"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			original := newTieredSite(t)
			s := original.on(original.bucket.Clone())
			spoil(s)
			before := s.bucket.Names()
			trial, err := s.restore(oncelog.RestoreOptions{})
			if must(t, err); !slices.Equal(values(t, trial.Store, orders), values(t, original.Store, orders)) {
				t.Error("the restored store has other records")
			}
			must(t, trial.DeleteTopic(ctx, orders.Topic))
			for range 80 {
				s.now.Add(time.Hour.Milliseconds())
				trial.Work(ctx)
			}
			id := idOf(t, trial)
			must(t, trial.Close(ctx))
			if err := tier.Forget(ctx, s.bucket, id); err != nil && name != "damaged" {
				t.Error(err)
			}
			if i := slices.IndexFunc(before, func(name string) bool { return !slices.Contains(s.bucket.Names(), name) }); i >= 0 {
				t.Errorf("%s was deleted", before[i])
			}
			s.checkRestores()
		})
	}
}

func isClaim(name string) bool { return strings.HasPrefix(name, "claims/") }

func TestForget_KeepsTheSegmentsOfASuccessorWithoutAClaim(t *testing.T) {
	s := newTieredSite(t)
	successor, err := s.restore(oncelog.RestoreOptions{})
	must(t, err)
	successor.grow()
	mirror := successor.on(s.bucket.Clone())
	mirror.removeClaims()
	must(t, tier.Forget(ctx, mirror.bucket, idOf(t, s)))
	mirror.checkRestores()
}

func TestRestore_WithReadAccess(t *testing.T) {
	s := newTieredSite(t)
	reader := s.on(s.readOnly())
	copied, found := reader.restoreFinding("")
	if len(found) != 1 || len(found["unregistered"]) != 1 || !slices.Equal(values(t, copied.Store, orders), values(t, s.Store, orders)) {
		t.Errorf("it has other records, or reports %v", found)
	}
	reader.bucket.SetFaults(nil) // its own claim then protects it
	copied.grow()
	want := values(t, copied.Store, orders)
	must(t, tier.Forget(ctx, s.bucket, idOf(t, s)))
	copied.restart()
	if !slices.Equal(values(t, copied.Store, orders), want) {
		t.Error("it has lost records with its original")
	}
}

func TestRestore_ComparesTheTableWithTheListing(t *testing.T) {
	s := newTieredSite(t)
	if _, found := s.restoreFinding(""); len(found) > 0 {
		t.Errorf("a sound bucket gives %v", found)
	}
	points, err := oncelog.RestorePoints(ctx, s.bucket)
	must(t, err)
	end := len(values(t, s.Store, orders))
	s.grow()
	s.grow()
	_, found := s.restoreFinding(points[len(points)-1].ID)
	if f := found["beyond"]; len(found) != 1 || len(f) != 1 || f[0].Partition != orders || !strings.Contains(f[0].Text, fmt.Sprint("before offset ", end)) {
		t.Errorf("an earlier point gives %v", found)
	}
	objects := s.objects("segments") // an index, and then its batches
	s.bucket.Remove(objects[0])
	s.bucket.Set(objects[3], []byte("short"))
	_, found = s.restoreFinding("")
	if f := found["missing"]; len(found) != 1 || len(f) != 2 || f[0].Object != objects[0] || f[1].Object != objects[3] {
		t.Errorf("without %s and the whole of %s it reports %v", objects[0], objects[3], found)
	}
}

func TestRestore_InterruptedInAVolumeIsNeitherOpenedNorRepaired(t *testing.T) {
	s := newTieredSite(t)
	volume := vfs.NewMem()
	must(t, errors.Join(volume.Mkdir("data", 0o755), volume.Mkdir("data/lost+found", 0o700)))
	var killed *vfs.Mem
	_, err := oncelog.Restore(ctx, s.bucket, "data", oncelog.RestoreOptions{FS: volume, Progress: func(done, total int64) {
		if done == total {
			killed = volume.KillClone()
		}
	}})
	must(t, err)
	if _, err := oncelog.Open("data", oncelog.Options{FS: killed}); !errors.Is(err, datadir.ErrIncomplete) {
		t.Errorf("Open returns %v", err)
	}
	if _, err := oncelog.Repair(ctx, "data", oncelog.RepairOptions{FS: killed, Apply: true}); !errors.Is(err, datadir.ErrIncomplete) {
		t.Errorf("Repair returns %v", err)
	}
	_, err = oncelog.Restore(ctx, s.bucket, "data", oncelog.RestoreOptions{FS: killed})
	must(t, err)
	copied := *s
	copied.options.FS = killed
	if copied.open(); !slices.Equal(values(t, copied.Store, orders), values(t, s.Store, orders)) {
		t.Error("the second restore has other records")
	}
}
