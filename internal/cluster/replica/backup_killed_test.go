package replica

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

const volume = "volume"

// backUp copies the first node into the directory volume of a machine.
func (c *cluster) backUp(to *node) error {
	return from(c.nodes[0], func(p Peer) error { return Backup(ctx, p, volume, to.options) })
}

func newMachineWithVolume(c *cluster) *node {
	n := c.add(oncelog.Options{})
	check(errors.Join(n.mem.Mkdir(volume, 0o755), n.mem.Mkdir(volume+"/lost+found", 0o700), n.mem.SyncDir(volume), n.mem.SyncDir(".")))
	return n
}

func namesInVolume(files *vfs.Mem) (names []string) {
	for _, e := range must(files.ReadDir(volume)) {
		names = append(names, e.Name())
	}
	return names
}

// A backup is killed, or its machine loses power. Unless the copy is complete, the same command fills the volume again.
func TestBackup_KilledInAVolume(t *testing.T) {
	run(t, 1, func(c *cluster) {
		s, _ := c.leadWithTopic()
		c.fill(s, t0, 10)
		for op := 0; ; op += sample.Size(1, 5) {
			n := newMachineWithVolume(c)
			left := n.crashAt(op, rand.New(rand.NewPCG(uint64(op), 1)), func() {})
			check(c.backUp(n))
			whole, files := namesInVolume(n.mem), left()
			if files == nil {
				return
			}
			n.use(files)
			m, err := datadir.ReadManifest(files, volume)
			if isComplete := err == nil && !m.IsMember() && len(m.Topics) > 0; isComplete {
				wantError(c.backUp(n), oncelog.ErrSnapshotTarget)
			} else {
				err := c.backUp(n)
				want(err == nil, "after a crash at operation %d, the next backup returns %v", op, err)
				want(slices.Equal(namesInVolume(files), whole), "after a crash at operation %d, the next backup leaves %v", op, namesInVolume(files))
			}
			copied := must(oncelog.Open(volume, n.options))
			wantEqual(copied, s)
			check(copied.Close(ctx))
		}
	})
}

// A member may have the only copy of its records, even if it has lost its node file.
func TestBackup_KeepsAMember(t *testing.T) {
	run(t, 2, func(c *cluster) {
		s, _ := c.leadWithTopic()
		c.fill(s, t0, 10)
		n := c.nodes[1].catchUp()
		n.stop()
		check(n.mem.Rename(dirName, volume))
		wantError(c.backUp(n), oncelog.ErrSnapshotTarget)
	})
}
