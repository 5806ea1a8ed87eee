package log

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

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
