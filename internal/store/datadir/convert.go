package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/leaderepoch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// The functions of this file turn a locked directory at rest into a member, and back. The manifest
// decides which it is, so each can be interrupted and called again.

// readWhole is Read for a directory whose manifest is about to be rewritten.
func readWhole(fsys vfs.FS, dir string) (*Dir, error) {
	d := Read(fsys, dir, "")
	return d, cmp.Or(d.Flaws.Of(ManifestFile), d.Flaws.Unreadable())
}

// Enroll makes a plain store that was closed cleanly a member of a cluster. keep returns what the
// member has of its manifest.
func Enroll(ctx context.Context, fsys vfs.FS, dir string, cluster [16]byte, keep func(*Manifest) *Manifest) error {
	d, err := readWhole(fsys, dir)
	if err != nil {
		return err
	}
	if !d.Clean {
		return errors.New("it cannot be closed cleanly: 'oncelog verify' shows why")
	}
	m := *keep(d.Manifest)
	m.Membership = Membership{Cluster: cluster}
	m.Deletions = slices.DeleteFunc(slices.Clone(m.Deletions), func(d Deletion) bool { return d.Partitions == 0 })
	if err := d.Manifest.Write(fsys, dir); err != nil { // AppliedFile without one would be a member that has lost it
		return err
	}
	d.Checkpoints.BecomeMember(cluster)
	if err := d.Checkpoints.Write(ctx, false); err != nil {
		return err
	}
	if err := m.Write(fsys, dir); err != nil {
		return err
	}
	return DropPlainFiles(fsys, dir)
}

// DropPlainFiles is the last step of Enroll: it removes the files that a member does not keep up to date.
func DropPlainFiles(fsys vfs.FS, dir string) error {
	for _, name := range append(checkpointNames[:], leaderepoch.File) {
		if err := RemoveFile(fsys, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// idsSkipped is how many producer ids a detached member leaves out, since its cluster may have given
// them to producers that still run.
const idsSkipped = 1_000_000

// Detach makes a member a plain store. Its partitions begin leader epochs above term, since it may
// lack records that clients have read. Transactions in partitions that are behind will be aborted.
func Detach(ctx context.Context, fsys vfs.FS, dir string, term int32) error {
	d, err := readWhole(fsys, dir)
	if err != nil {
		return err
	}
	if !d.Manifest.IsMember() {
		return fmt.Errorf("%s is no member of a cluster", dir)
	}
	behind := map[string]bool{}
	for _, tp := range d.Checkpoints.Damaged() {
		behind[tp.Topic] = behind[tp.Topic] || d.Checkpoints.Damage(tp) == Behind
	}
	m, _ := d.Manifest.WithLost(func(t *Topic) bool { return t.Lost || behind[t.Name] })
	m.Membership = Membership{}
	m.IDs.End = min(m.IDs.End, math.MaxInt64-idsSkipped) + idsSkipped
	epochs := leaderepoch.Table{}
	for _, t := range m.Topics {
		for i := range t.Partitions {
			epochs[m.EpochKey(topic.Partition{Topic: t.Name, Index: i})] = leaderepoch.Entry{Epoch: term, Need: leaderepoch.NeedRestored}
		}
	}
	d.Checkpoints.BecomePlain()
	if err := errors.Join(d.Checkpoints.Rewrite(ctx), epochs.Write(fsys, dir)); err != nil {
		return err
	}
	if err := m.Write(fsys, dir); err != nil {
		return err
	}
	return RemoveFile(fsys, filepath.Join(dir, AppliedFile))
}

// ClusterOf returns the cluster of which a directory is a member, or zero. It also returns the highest
// index of an entry that the files of the member are known to contain.
func ClusterOf(fsys vfs.FS, dir string) (cluster [16]byte, applied uint64, err error) {
	d := Read(fsys, dir, "")
	if _, err := d.AsMember(); err != nil {
		return cluster, 0, err
	}
	if d.Manifest.IsMember() {
		applied = max(d.Checkpoints.Applied(), d.Manifest.Membership.Index)
	}
	return d.Manifest.Membership.Cluster, applied, d.Flaws.Of(ManifestFile)
}
