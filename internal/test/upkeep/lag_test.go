package upkeep

import (
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// newLagRig returns a manual store whose topic is not compacted.
func newLagRig(t *testing.T, isDirect bool) *rig {
	return newRig(t, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete}, func(r *rig) {
		r.options.Manual = true
		r.options.Pread = true
		if isDirect {
			direct(r)
		}
	})
}

// idle lets a manual store run for some minutes.
func (r *rig) idle(minutes int) {
	for range minutes {
		r.now.Add(time.Minute.Milliseconds())
		r.Work(r.t.Context())
	}
}

// killAndOpen continues on what a kill leaves, and returns how many bytes of the segments recovery has read.
func (r *rig) killAndOpen() (read int64) {
	r.mem = r.mem.KillClone()
	_ = r.Close(r.t.Context()) // Its files are no longer used.
	counted := faultfs.New(r.mem, faultfs.Plan{})
	counted.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Read && strings.Contains(op.Name, tp.String()) && op.Pos < lagRecords*lagRecordBytes {
			read += min(op.Size, lagRecords*lagRecordBytes-op.Pos)
		}
		return nil
	}})
	r.options.FS = counted
	r.open()
	counted.SetPlan(faultfs.Plan{})
	return read
}

// fillJournal replaces the content of the journal, which recovery compares with the segments whatever its age.
func (r *rig) fillJournal() {
	other := oncelog.TopicPartition{Topic: "other"}
	must(r.t, r.CreateTopic(r.t.Context(), other.Topic, oncelog.TopicConfig{}))
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(r.now.Load(), nil, make([]byte, 16<<10))
	raw, err := b.Finish()
	must(r.t, err)
	for range r.options.JournalBytes / int64(len(raw)) {
		_, err := r.Append(r.t.Context(), other, raw, oncelog.AppendOptions{})
		must(r.t, err)
		r.Work(r.t.Context())
	}
}

const lagRecords, lagRecordBytes = 200, 4000

func TestRecovery_ReadsOnlyRecentRecords(t *testing.T) {
	for _, isDirect := range []bool{false, true} {
		for name, pass := range map[string]func(*rig){
			"idle":        func(r *rig) { r.fillJournal(); r.idle(10) },
			"second kill": func(r *rig) { r.killAndOpen(); r.idle(1) },
		} {
			r := newLagRig(t, isDirect)
			var sent [][]byte
			for range lagRecords {
				sent = append(sent, r.write(1, "k="+strings.Repeat("v", lagRecordBytes)))
			}
			r.idle(1)
			pass(r)
			if read := r.killAndOpen(); read > lagRecords*lagRecordBytes/10 {
				t.Errorf("direct %v, %s: recovery has read %d bytes", isDirect, name, read)
			}
			for i := lagRecords - 5; i < lagRecords; i++ {
				retry := sent[i]
				clear(retry[:8]) // A client sends the base offset 0.
				if a, err := r.Append(t.Context(), tp, retry, oncelog.AppendOptions{}); err != nil || !a.Duplicate || a.BaseOffset != int64(i) {
					t.Errorf("direct %v, %s: the retry of batch %d gets %+v, %v", isDirect, name, i, a, err)
				}
			}
		}
	}
}

// snapshots returns the number of producer snapshots of the partition.
func (r *rig) snapshots() (n int) {
	entries, err := r.mem.ReadDir("d/" + tp.String())
	must(r.t, err)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".snapshot") {
			n++
		}
	}
	return n
}

func TestCheckpoint_TrickleWritesNoSnapshot(t *testing.T) {
	r := newLagRig(t, false)
	for range 24 {
		r.write(plain, "k=v")
		r.idle(60)
	}
	if n := r.snapshots(); n > 0 {
		t.Errorf("24 small records have caused %d snapshots", n)
	}
}

func TestCheckpoint_AgeWaitsForSpace(t *testing.T) {
	r := newLagRig(t, false)
	for range lagRecords {
		r.write(plain, "k="+strings.Repeat("v", lagRecordBytes))
	}
	r.idle(1)
	for want, free := range []int64{1 << 20, 1 << 30} {
		r.mem.SetCapacity(r.mem.Used() + free)
		r.idle(10)
		if n := r.snapshots(); n != want {
			t.Errorf("with %d bytes free there are %d snapshots, want %d", free, n, want)
		}
	}
}

func TestMaintenance_ClosesIdleSegments(t *testing.T) {
	r := newLagRig(t, false)
	r.write(plain, "k=v")
	r.roll()
	r.idle(1)
	r.expect(r.committed)
	if n := r.Metrics().OpenSegments; n != 1 {
		t.Fatalf("after a read, %d segments are open", n)
	}
	r.idle(2)
	if n := r.Metrics().OpenSegments; n != 0 {
		t.Errorf("after two idle minutes, %d segments are open", n)
	}
}
