package datadir

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// The files of a member of a cluster.
const (
	AppliedFile = layout.Applied  // see Applied
	NodeFile    = logdir.NodeName // term, vote and members; written before the directory becomes a member
	RaftDir     = layout.Raft     // the entries
	IncomingDir = layout.Incoming // a partition that is being copied from another node
	ReplacedDir = layout.Replaced // the state that a copy replaces, until the copy is complete; see Transit

	DiscardedDir  = layout.Discarded // a replaced partition, until it is removed
	DetachingFile = layout.Detaching // NodeFile during a detach
	FailoverFile  = layout.Failover  // NodeFile as it was before a failover, until that is complete
)

// ErrMember: the directory is that of a member of a cluster, and is used as a plain store.
var ErrMember = errors.New("oncelog: the directory belongs to a member of a cluster")

// Membership is what the manifest of a member has.
type Membership struct {
	Cluster [16]byte // the id that the cluster got when it was founded; never zero
	Index   uint64   // of the entry with the last change
}

// IsMember reports whether the manifest is that of a member.
func (m *Manifest) IsMember() bool { return m.Membership.Cluster != [16]byte{} }

type memberJSON struct {
	Cluster string `json:"cluster"`
	Index   uint64 `json:"index"`
}

// decode accepts nil in the versions that a plain store can have, and only there.
func (j *memberJSON) decode(version int) (m Membership, err error) {
	if version <= memberVersion && (j != nil) != (version == memberVersion) {
		return m, fmt.Errorf("version %d does not go with what it says of a cluster", version)
	}
	if j == nil {
		return m, nil
	}
	m.Index = j.Index
	m.Cluster, err = parseCluster(j.Cluster)
	return m, err
}

func parseCluster(text string) (id [16]byte, err error) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != len(id) || [16]byte(b) == id {
		return id, fmt.Errorf("the cluster is %q, want 32 hexadecimal digits", text)
	}
	return [16]byte(b), nil
}

// resolveCommitted is Resolve for a member. It has the partitions of its manifest and no others,
// because only an entry creates or deletes one.
func (m *Manifest) resolveCommitted(dirs []PartitionDir) (members []StoredPartition) {
	found := make(map[topic.Partition]*PartitionDir, len(dirs))
	for i := range dirs {
		found[dirs[i].Partition] = &dirs[i]
	}
	for _, t := range m.Topics {
		for i := range t.Partitions {
			p := StoredPartition{Partition: topic.Partition{Topic: t.Name, Index: i}, Topic: t}
			switch d := found[p.Partition]; {
			case d == nil:
				p.Err = fmt.Errorf("%w: %s", ErrPartitionMissing, p.Partition)
			case d.Err != nil:
				p.Err = Unusable(p.Partition, d.Err)
			case d.Contradicts(t.ID):
				p.Err = d.BelongsElsewhere(t.ID)
			}
			members = append(members, p)
		}
	}
	return members
}

// RefuseMember returns an ErrMember if the files of a member are in a directory that is about to
// be used as a plain store. One that was stopped cleanly, and not during a copy, may be read. m is
// its manifest; nil: it is read if that is needed.
func RefuseMember(fsys vfs.FS, dir string, m *Manifest, writes bool) error {
	var has [3]bool
	for i, name := range [...]string{NodeFile, AppliedFile, checkpoint.CleanShutdownFile} {
		_, err := fsys.Stat(filepath.Join(dir, name))
		if has[i] = err == nil; err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	node, applied, clean := has[0], has[1], has[2]
	if m == nil && applied {
		var err error
		if m, err = readOwnManifest(fsys, dir); err != nil {
			return err
		}
	}
	switch {
	case !node && (m == nil && !applied || m != nil && !m.IsMember()):
		return nil
	case writes:
		return fmt.Errorf("%w, and only its node may change it: start the node with its --cluster and --node flags. "+
			"To get rid of damage, give it an empty directory while the other nodes are in sync, and keep this one until it has caught up. "+
			"A standby takes over from a lost site with 'oncelog cluster failover'. "+
			"To make this one a plain store for good: oncelog cluster detach %s", ErrMember, text.ShellWord(dir))
	case !clean:
		return fmt.Errorf("%w, which is running or was not stopped cleanly, so its partitions may lack records: "+
			"start the node if it is down, let it apply its Raft log, stop it cleanly, and try again. "+
			"'oncelog backup' copies a stopped node with all its records. To make it a plain store for good: oncelog cluster detach %s", ErrMember, text.ShellWord(dir))
	}
	copying, err := wasCopying(fsys, dir)
	if copying {
		return RefuseCopying(dir)
	}
	return err
}

// RefuseFailover returns an ErrMember if a directory has an unfinished failover. Any other use would leave a store of
// which the old site never learns.
func RefuseFailover(fsys vfs.FS, dir string) error {
	if _, err := fsys.Stat(filepath.Join(dir, FailoverFile)); err != nil {
		return nil // Opening the directory reports why it cannot be read.
	}
	return fmt.Errorf("%w, whose failover is not complete: run 'oncelog cluster failover %s --main-is-lost' again", ErrMember, text.ShellWord(dir))
}

// RefuseCopying returns the ErrMember for reading a member whose partitions may not be as of one instant.
func RefuseCopying(dir string) error {
	return fmt.Errorf("%w, which has not finished a copy from another node, so it may have parts of transactions: "+
		"start the node, and wait until it is in sync. If the other nodes are lost, 'oncelog backup' gives what it has as a plain store, "+
		"and so does: oncelog cluster detach %s", ErrMember, text.ShellWord(dir))
}

// readOwnManifest is ReadManifest, and returns nil if the file is missing or damaged.
func readOwnManifest(fsys vfs.FS, dir string) (*Manifest, error) {
	b, err := vfs.ReadFile(fsys, filepath.Join(dir, ManifestFile), RootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	m, err := DecodeManifest(b)
	if errors.Is(err, storage.ErrManifest) {
		return nil, nil
	}
	return m, err
}

// AsMember makes d the directory of a member whose manifest is missing or damaged, if AppliedFile
// shows that it is one. It has no topics then, and needs a copy.
func (d *Dir) AsMember() (lost bool, err error) {
	if d.Manifest.IsMember() {
		return false, nil
	}
	if m, err := readOwnManifest(d.FS, d.Path); m != nil || err != nil {
		return false, err
	}
	b, err := vfs.ReadFile(d.FS, filepath.Join(d.Path, AppliedFile), RootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	a, _, err := decodeApplied(b)
	if err != nil {
		return false, fmt.Errorf("%w: so is %s: %w; move the directory aside and keep it, and the node gets a copy from the others", storage.ErrManifest, AppliedFile, err)
	}
	d.Flaws = nil
	d.readApplied(a.cluster)
	d.UseManifest(&Manifest{Membership: Membership{Cluster: a.cluster}})
	d.Checkpoints.SetIncomplete()
	return true, nil
}
