package log

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// A node that undoes a copy keeps the epoch of the first batch that it cuts, and then applies its own older entries.
func TestApply_EpochWithoutBatchGivesWay(t *testing.T) {
	for epoch, wantFits := range map[int32]bool{2: false, 3: true, 4: true} {
		b := newBed(t, Config{})
		succeed(t, b.l.BeginEpoch(3))
		b.append(plain(1, "x"))
		succeed(t, b.l.BeginEpoch(5))
		v := plain(1, "y")
		v.Stamp(1, epoch)
		fits, err := inside{b.l}.Apply(t.Context(), v)
		if fits != wantFits || (err == nil) != wantFits {
			t.Errorf("a batch of epoch %d fits: %t, %v", epoch, fits, err)
		}
		if got := b.l.EpochFor(1); wantFits && got != epoch {
			t.Errorf("a batch of epoch %d is in epoch %d", epoch, got)
		}
		if got := b.l.EpochFor(0); got != 3 {
			t.Errorf("after a batch of epoch %d, the one before it is in epoch %d", epoch, got)
		}
	}
}

// TestAppendReplica_Epochs checks that no batch may have an older leader epoch than the log or
// the batches before it. Batches without an epoch are always valid.
func TestAppendReplica_Epochs(t *testing.T) {
	for _, c := range []struct {
		name    string
		epochs  []int32
		refused bool
		latest  int32
	}{
		{"same", []int32{5, 5}, false, 5},
		{"newer", []int32{5, 6, 9}, false, 9},
		{"older", []int32{4}, true, 5},
		{"older behind one", []int32{5, 4}, true, 5},
		{"older behind a newer one", []int32{7, 6}, true, 5},
		{"none", []int32{-1, -1}, false, 5},
		{"none before", []int32{-1, 6}, false, 6},
		{"none behind", []int32{6, -1}, false, 6},
		{"older behind none", []int32{-1, 3}, true, 5},
		{"older than what stands before none", []int32{7, -1, 6}, true, 5},
	} {
		b := newBed(t, Config{})
		if err := b.l.BeginEpoch(5); err != nil {
			t.Fatal(err)
		}
		b.append(plain(1, "x"))
		var raw []byte
		for i, epoch := range c.epochs {
			v := plain(1, "y")
			v.Stamp(int64(1+i), epoch)
			raw = append(raw, v...)
		}
		_, err := b.l.AppendReplica(t.Context(), raw, ReplicaOptions{})
		if refused := errors.Is(err, ErrStaleLeaderEpoch); refused != c.refused || err != nil && !refused {
			t.Errorf("%s: %v", c.name, err)
		}
		want := int64(1 + len(c.epochs))
		if c.refused {
			want = 1
		}
		if end := b.l.Frontiers().LogEnd; end != want {
			t.Errorf("%s: the log ends at %d, want %d", c.name, end, want)
		}
		if epochs := b.l.Epochs(); epochs[len(epochs)-1].Epoch != c.latest || epochs[0] != (checkpoint.EpochEntry{Epoch: 5}) {
			t.Errorf("%s: epochs %v, want the last to be %d", c.name, epochs, c.latest)
		}
	}
}

var mirrorSeed = flag.Uint64("log.seed", 0, "seed of the random tests of package log; 0: a few fixed ones")

// TestAppendReplica_Mirror copies the raw batches of one log to a replica, with random
// truncations and restarts. In the end both must have the same bytes and the same state.
func TestAppendReplica_Mirror(t *testing.T) {
	seeds := []uint64{1, 2, 3, 4, 5, 6, 7, 8}
	if *mirrorSeed != 0 {
		seeds = []uint64{*mirrorSeed}
	}
	for _, seed := range seeds {
		r := rand.New(rand.NewPCG(seed, 0))
		leader := newDirectBed(t, Config{SegmentBytes: 3000, IndexIntervalBytes: 300, Durability: DurabilityOS})
		follower := newDirectBed(t, Config{SegmentBytes: 2500, IndexIntervalBytes: 250, Durability: Durability(1 + r.IntN(2))})
		follower.o.Replicated = true
		follower.reopen()
		m := mirror{t: t, r: r, leader: leader, follower: follower, next: map[int64]int32{}, open: map[int64]bool{}}
		for range 400 {
			m.step()
		}
		m.catchUp()
		m.compare()
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

type mirror struct {
	t                *testing.T
	r                *rand.Rand
	leader, follower *bed
	next             map[int64]int32 // sequence each producer sends next
	open             map[int64]bool  // producers with an open transaction
	epoch            int32
}

func (m *mirror) step() {
	switch n := m.r.IntN(100); {
	case n < 60:
		m.append()
	case n < 80:
		m.copy()
	case n < 88:
		m.truncate()
	case n < 92:
		m.follower.reopen()
	case n < 94:
		m.leader.reopen()
	case n < 96:
		m.epoch++
		if err := m.leader.l.BeginEpoch(m.epoch); err != nil {
			m.t.Fatal(err)
		}
	default:
		m.follower.l.AdvanceHighWatermark(m.follower.l.Frontiers().HighWatermark + int64(m.r.IntN(10)))
	}
}

func (m *mirror) append() {
	p := batch.Producer{ID: int64(m.r.IntN(6))}
	n := 1 + m.r.IntN(5)
	switch kind := m.r.IntN(10); {
	case p.ID < 2 && kind < 8:
		m.leader.append(plain(n, "plain"))
	case p.ID < 4:
		m.leader.append(idempotent(p, m.next[p.ID], n))
		m.next[p.ID] += int32(n)
	case m.open[p.ID] && kind < 5:
		m.leader.mark(p, kind < 2)
		m.open[p.ID] = false
	default:
		m.leader.append(transactional(p, m.next[p.ID], n))
		m.next[p.ID] += int32(n)
		m.open[p.ID] = true
	}
}

// copy copies the batches of one read.
func (m *mirror) copy() bool {
	end := m.follower.l.Frontiers().LogEnd
	f, err := m.leader.l.Read(end, ReadOptions{Replica: true, BytesMax: 200 + m.r.IntN(2000)})
	if err != nil {
		m.t.Fatal(err)
	}
	defer f.Close()
	if len(f.Bytes()) == 0 {
		return false
	}
	if _, err := m.follower.l.AppendReplica(m.t.Context(), f.Bytes(), ReplicaOptions{}); err != nil {
		m.t.Fatal(err)
	}
	return true
}

func (m *mirror) catchUp() {
	for m.copy() {
	}
}

// truncate truncates the follower at the start of a random batch above the high watermark.
func (m *mirror) truncate() {
	f := m.follower.l.Frontiers()
	bases := slices.DeleteFunc(m.follower.read(f.HighWatermark, ReadOptions{Replica: true}), func(o int64) bool { return o < f.HighWatermark })
	if len(bases) == 0 {
		return
	}
	if err := m.follower.l.Truncate(m.t.Context(), bases[m.r.IntN(len(bases))]); err != nil {
		m.t.Fatal(err)
	}
}

func (m *mirror) compare() {
	m.t.Helper()
	a, b := m.leader, m.follower
	if !bytes.Equal(a.raw(), b.raw()) {
		m.t.Error("the .log files differ")
	}
	if len(a.raw()) == 0 {
		m.t.Error("nothing was compared")
	}
	// The leader remembers more batches of a producer than are known after a restart, so
	// compare only the last one.
	if x, y := a.producers(), b.producers(); !slices.Equal(x, y) {
		m.t.Errorf("producers differ:\n%+v\n%+v", x, y)
	}
	end := a.l.Frontiers().LogEnd
	x, errX := a.l.Aborted(0, end)
	y, errY := b.l.Aborted(0, end)
	if errX != nil || errY != nil || !slices.Equal(x, y) {
		m.t.Errorf("aborted transactions differ:\n%v %v\n%v %v", x, errX, y, errY)
	}
	if x, y := a.l.Epochs(), b.l.Epochs(); !slices.Equal(x, y) {
		m.t.Errorf("leader epochs differ:\n%v\n%v", x, y)
	}
	b.l.AdvanceHighWatermark(end)
	if x, y := a.l.Frontiers(), b.l.Frontiers(); x.LastStable != y.LastStable || x.HighWatermark != y.HighWatermark || x.LogEnd != y.LogEnd {
		m.t.Errorf("frontiers differ: %+v, %+v", x, y)
	}
}

// raw returns all batches of the log, from its files.
func (b *bed) raw() []byte {
	b.t.Helper()
	var all []byte
	for s := range b.l.Segments() {
		data, err := vfs.ReadFile(b.fs, s.Path, 1<<30)
		if err != nil {
			b.t.Fatal(err)
		}
		all = append(all, data[:s.Bytes]...)
	}
	return all
}

// producers returns the producer state that survives a restart, by id.
func (b *bed) producers() []producerstate.Info {
	all := b.l.Producers()
	for i := range all {
		all[i].Batches = min(all[i].Batches, 1)
	}
	slices.SortFunc(all, func(x, y producerstate.Info) int { return cmp.Compare(x.Producer.ID, y.Producer.ID) })
	return all
}

// TestEpochEnd checks Kafka's rules for the end offset of an epoch.
func TestEpochEnd(t *testing.T) {
	m := newMachine(t, small)
	if got := m.l.EpochEnd(0); got != (EpochEnd{Epoch: -1, EndOffset: -1}) {
		t.Errorf("of an empty log: %v", got)
	}
	m.epoch = 2
	m.ok(m.replicate(5))
	first := m.end()
	m.epoch = 5
	m.ok(m.replicate(5))
	second := m.end()
	m.ok(m.beginEpoch(9))
	m.ok(m.replicate(5))
	for _, c := range []struct {
		epoch int32
		want  EpochEnd
	}{
		{-1, EpochEnd{Epoch: -1, EndOffset: -1}}, {10, EpochEnd{Epoch: -1, EndOffset: -1}}, {9, EpochEnd{9, m.end()}},
		{0, EpochEnd{0, 0}}, {2, EpochEnd{2, first}}, {3, EpochEnd{2, first}}, {4, EpochEnd{2, first}},
		{5, EpochEnd{5, second}}, {8, EpochEnd{5, second}},
	} {
		if got := m.l.EpochEnd(c.epoch); got != c.want {
			t.Errorf("end of epoch %d: %v, want %v", c.epoch, got, c.want)
		}
	}
}

// TestBeginEpoch checks that a leader epoch survives a crash and fences older ones.
func TestBeginEpoch(t *testing.T) {
	for _, how := range []string{"close", "kill", "power"} {
		m := newMachine(t, withOS(small))
		m.ok(m.appendMany(7))
		m.ok(m.beginEpoch(4))
		n := m.end()
		m.ok(m.beginEpoch(4))
		if err := m.l.BeginEpoch(3); !errors.Is(err, ErrStaleLeaderEpoch) {
			t.Errorf("an older epoch: %v", err)
		}
		if err := m.l.BeginEpoch(-1); !errors.Is(err, ErrStaleLeaderEpoch) {
			t.Errorf("epoch -1: %v", err)
		}
		switch how {
		case "close":
			m.ok(m.close())
		case "power":
			m.mem = m.on(m.mem.CrashClone(vfsNone)).mem
			m.l = nil
		}
		m.kill()
		m.ok(m.open())
		m.compare()
		want := []checkpoint.EpochEntry{{Epoch: 0, Start: 0}, {Epoch: 4, Start: n}}
		if got := m.l.Epochs(); !slices.Equal(got, want) {
			t.Errorf("%s: epochs %v, want %v", how, got, want)
		}
		b, _ := m.build()
		b.Stamp(m.end(), 3)
		if _, err := m.l.AppendReplica(t.Context(), b, ReplicaOptions{}); !errors.Is(err, ErrStaleLeaderEpoch) {
			t.Errorf("%s: a batch of an older leader: %v", how, err)
		}
		m.ok(m.appendMany(3))
		if got := m.l.EpochFor(m.end() - 1); got != 4 {
			t.Errorf("%s: the next batch is of epoch %d", how, got)
		}
		m.ok(m.l.Abandon())
	}
}

// TestLoad_EpochsFromBatches checks that a missing, empty or damaged file of leader epochs is
// rebuilt from the batches.
func TestLoad_EpochsFromBatches(t *testing.T) {
	for _, clean := range []bool{true, false} {
		for _, content := range [][]byte{nil, {}, []byte("0\n9\n0 0\n"), []byte("garbage")} {
			m := newMachine(t, small)
			m.ok(m.appendMany(9))
			m.ok(m.beginEpoch(6))
			m.ok(m.appendMany(30))
			m.ok(m.checkpoint())
			m.ok(m.appendMany(2))
			want := slices.Clone(m.l.Epochs())
			if clean {
				m.ok(m.close())
			}
			m.kill()
			if content == nil {
				m.remove(layout.LeaderEpochs)
			} else {
				m.write(layout.LeaderEpochs, content)
			}
			m.ok(m.open())
			if got := m.l.Epochs(); !slices.Equal(got, want) {
				t.Errorf("%q, clean %v: %v, want %v", content, clean, got, want)
			}
			m.compare()
			m.goOn()
		}
	}
}

// TestLoad_EpochsSavedByEditor checks that a file of leader epochs that was edited is read, and
// written again in the form that Kafka accepts.
func TestLoad_EpochsSavedByEditor(t *testing.T) {
	m := newMachine(t, small)
	m.ok(m.appendMany(9))
	m.ok(m.beginEpoch(6))
	m.ok(m.appendMany(9))
	m.ok(m.close())
	want := string(m.read(layout.LeaderEpochs))
	m.write(layout.LeaderEpochs, []byte("\ufeff"+strings.ReplaceAll(want, "\n", "\r\n")+"\r\n"))
	m.ok(m.open())
	m.compare()
	m.ok(m.close())
	if got := string(m.read(layout.LeaderEpochs)); got != want {
		t.Errorf("the file has %q, want %q", got, want)
	}
}

// TestLoad_EpochsAfterLogEnd checks that epochs after the log end are also removed from the
// file, before the log grows past them.
func TestLoad_EpochsAfterLogEnd(t *testing.T) {
	for _, clean := range []bool{true, false} {
		m := newMachine(t, small)
		m.ok(m.appendMany(9))
		end := m.end()
		m.ok(m.close())
		if !clean {
			m.ok(m.mem.Remove("/clean"))
		}
		m.kill()
		m.write(layout.LeaderEpochs, checkpoint.AppendEpochs(nil, []checkpoint.EpochEntry{{Epoch: 0, Start: 0}, {Epoch: 8, Start: end + 3}}))
		m.ok(m.open())
		m.ok(m.appendMany(20))
		m.kill()
		m.ok(m.open())
		m.compare()
		if got := m.l.Epochs(); len(got) != 1 {
			t.Errorf("clean %v: epochs %v", clean, got)
		}
		m.ok(m.l.Abandon())
	}
}

// TestEpochs_RefusedAppend checks that an append without space does not record the epoch that the store
// began. No batch has that epoch yet, so the caller can still choose a lower one.
func TestEpochs_RefusedAppend(t *testing.T) {
	b := newDirectBed(t, Config{})
	faults := faultfs.New(b.fs, faultfs.Plan{})
	b.o.FS = faults
	b.reopen()
	b.append(plain(1, "first"))
	inside{b.l}.AwaitEpoch(5)
	faults.SetPlan(faultfs.FailFrom(0, syscall.ENOSPC, faultfs.Write))
	if _, err := b.l.Append(t.Context(), plain(1, "refused"), AppendOptions{}); !errors.Is(err, ErrNoSpace) {
		t.Fatalf("got %v, want ErrNoSpace", err)
	}
	faults.SetPlan(faultfs.Plan{})
	succeed(t, b.l.BeginEpoch(3))
}
