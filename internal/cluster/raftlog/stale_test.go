package raftlog

import (
	"syscall"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// A write whose sync has failed is whole or torn in the page cache. The next process keeps the first kind and
// writes over the second, and either must reach the device.
func TestLoad_AfterFailedSync(t *testing.T) {
	for _, torn := range []bool{false, true} {
		mem := vfs.NewMem()
		fsys := faultfs.New(mem, faultfs.Plan{})
		l := begin(t, fsys)
		fsys.SetPlan(faultfs.LoseSyncNth(0, nil))
		want, f := []*pb.Entry{entry(101, 2, 9000)}, l.files[0]
		if l.Append(want, nil, l.Progress()) == nil {
			t.Fatal("the sync has not failed")
		}
		if torn {
			_, err := f.WriteAt([]byte("torn"), blockBytes)
			must(t, err)
			want = nil
		}
		mem = mem.KillClone()
		l = newLog(mem, dir, fileBytes)
		must(t, l.Load(origin))
		want = append(want, entry(uint64(101+len(want)), 3, 9000))
		must(t, l.Append(want[len(want)-1:], nil, l.Progress()))
		l = newLog(mem.CrashClone(vfs.CrashOptions{}), dir, fileBytes)
		if must(t, l.Load(origin)); !equals(t, l, want, 5000) {
			t.Errorf("torn %t: the device lacks entries", torn)
		}
	}
}

// The kernel fails to write the files of a killed process, and no sync takes the errors.
func TestLoad_AfterUnreportedFailure(t *testing.T) {
	mem := vfs.NewMem()
	add(t, begin(t, mem), 3, 9000)
	mem = mem.KillClone()
	mem.LoseWriteBack(vfs.CrashOptions{}, syscall.EIO)
	l := newLog(mem, dir, fileBytes)
	must(t, l.Load(origin))
	add(t, l, 20, 9000)
	must(t, l.recordEnd(l.files[len(l.files)-1], true))
	l = newLog(mem.CrashClone(vfs.CrashOptions{}), dir, fileBytes)
	must(t, l.Load(origin))
	if _, last := l.Bounds(); last.Index != origin.Index+23 {
		t.Errorf("the device has the entries up to %d, want %d", last.Index, origin.Index+23)
	}
}
