package raftlog

import (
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
