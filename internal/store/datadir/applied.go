package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// applied is what AppliedFile has beside the points. A member keeps its points there and not in
// Kafka's files, because they decide what is cut, and need a checksum:
//
//	oncelog applied 1 <cluster, hex> <index> <complete|incomplete>
//	<topic> <partition> <recovery point> <log start> <sound|corrupt|behind>
//	<xxHash64 of the lines before, hex>
//
// The word incomplete means that the node needs a copy before it applies entries. A corrupt partition has damaged old
// data, but still receives new entries. A partition that is behind lacks entries and is not opened. A copy also gives
// that mark to the group of empty partitions that it is filling, so that they are copied again after a crash.
//
// A point that is too high would keep uncommitted batches, so the points must also match the index of the last applied
// entry. Kafka's checkpoint files have no place for that index, and they are accepted without their checksum entry.
// With one file, one write records both that the index has advanced and that a partition skipped entries.
//
// The costs are that Kafka's tools find no recovery points until the node is detached, and that losing this file means
// copying all partitions.
type applied struct {
	cluster [16]byte
	index   uint64 // the points cover all entries up to this one, except in partitions that are behind
	// incomplete is set if the manifest is not as of any entry, or index is not known.
	incomplete bool
	damage     map[topic.Partition]Damage
	incoming   map[topic.Partition]bool // see SetIncoming
	written    []byte                   // content of the file, as far as known to be durable
}

// Damage is why a partition of a member must be copied from another node. Greater is worse.
type Damage uint8

// Kinds of damage.
const (
	Sound   Damage = iota
	Corrupt        // some of its old bytes are wrong; it still gets its entries
	Behind         // it lacks entries, and is not opened
)

var damageNames = []string{"sound", "corrupt", "behind"}

const appliedHead = "oncelog applied 1"

// readApplied replaces the points by those of AppliedFile. If that is lost nothing is known of the
// partitions: the caller finds Incomplete and PointsLost.
func (d *Dir) readApplied(cluster [16]byte) {
	content := d.Flaws.Read(d.FS, d.Path, AppliedFile)
	a, points, err := decodeApplied(content)
	if err == nil && a.cluster != cluster {
		err = errors.New("it belongs to another cluster")
	}
	if err != nil {
		a, points = &applied{cluster: cluster, incomplete: true, damage: map[topic.Partition]Damage{}}, map[topic.Partition]log.Points{}
		d.Flaws = append(d.Flaws, Flaw{Name: AppliedFile, Err: err, Damaged: true})
	}
	b := d.Checkpoints
	b.applied, b.Points, b.order = a, points, slices.SortedFunc(maps.Keys(points), topic.Partition.Compare)
}

func decodeApplied(content []byte) (*applied, map[topic.Partition]log.Points, error) {
	n := len(content) - checksumChars - 1
	if n < 1 || string(content[n:]) != checksum(content[:n])+"\n" {
		return nil, nil, errors.New("the file is missing, or its checksum does not match")
	}
	lines := strings.Split(string(content[:n-1]), "\n")
	a, points := &applied{damage: map[topic.Partition]Damage{}, written: content}, map[topic.Partition]log.Points{}
	var cluster, state string
	_, err := fmt.Sscanf(lines[0], appliedHead+" %s %d %s", &cluster, &a.index, &state)
	if a.incomplete = state != "complete"; err == nil {
		a.cluster, err = parseCluster(cluster)
	}
	for i := 1; i < len(lines) && err == nil; i++ {
		var tp topic.Partition
		var p log.Points
		_, err = fmt.Sscanf(lines[i], "%s %d %d %d %s", &tp.Topic, &tp.Index, &p.RecoveryPoint, &p.LogStart, &state)
		p.HighWatermark, p.Listed = p.RecoveryPoint, p.LogStart > 0
		points[tp] = p
		if damage := slices.Index(damageNames, state); damage > 0 {
			a.damage[tp] = Damage(damage)
		} else if damage < 0 {
			err = errors.Join(err, fmt.Errorf("%s is %q", tp, state))
		}
	}
	return a, points, err
}

func (b *Checkpoints) renderAppliedLocked() []byte {
	a, state := b.applied, "complete"
	if a.incomplete {
		state = "incomplete"
	}
	out := fmt.Appendf(make([]byte, 0, len(a.written)+256), "%s %x %d %s\n", appliedHead, a.cluster, a.index, state)
	for _, tp := range b.order {
		p := b.Points[tp]
		out = append(out, tp.Topic...)
		for _, n := range [...]int64{int64(tp.Index), p.RecoveryPoint, p.LogStart} {
			out = strconv.AppendInt(append(out, ' '), n, 10)
		}
		damage := a.damage[tp]
		if a.incoming[tp] {
			damage = Behind
		}
		out = append(append(append(out, ' '), damageNames[damage]...), '\n')
	}
	return append(append(out, checksum(out)...), '\n')
}

// rewriteAppliedLocked is rewriteLocked for a member.
func (b *Checkpoints) rewriteAppliedLocked() error {
	r, a := &round{done: make(chan struct{}), version: b.version}, b.applied
	next := b.renderAppliedLocked()
	if !bytes.Equal(next, a.written) {
		b.round, a.written = r, nil
		b.Mu.Unlock()
		r.err = vfs.Replace(b.FS, filepath.Join(b.Dir, AppliedFile), next)
		b.Mu.Lock()
		b.round = nil
		b.Writes++
	}
	if r.err == nil {
		a.written, b.durable = next, r.version
	}
	close(r.done)
	return r.err
}

// change changes what the next rewrite records.
func (b *Checkpoints) change(do func(*applied)) {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	do(b.applied)
	b.version++
}

// BecomeMember makes the next rewrites go to AppliedFile, with no entry applied.
func (b *Checkpoints) BecomeMember(cluster [16]byte) {
	b.change(func(*applied) {
		b.applied = &applied{cluster: cluster, damage: map[topic.Partition]Damage{}}
		b.order = slices.SortedFunc(maps.Keys(b.Points), topic.Partition.Compare)
	})
}

// BecomePlain makes the next rewrites go to Kafka's files.
func (b *Checkpoints) BecomePlain() { b.change(func(*applied) { b.applied = nil }) }

// Applied returns the index of the entry up to which the points cover all entries. The next methods
// are for members only, and write nothing.
func (b *Checkpoints) Applied() uint64 {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	return b.applied.index
}

// SetApplied raises that index. Set the points first. With copied, the member is complete again.
func (b *Checkpoints) SetApplied(index uint64, copied bool) {
	b.change(func(a *applied) { a.index, a.incomplete = max(a.index, index), a.incomplete && !copied })
}

// Incomplete reports whether the member needs a copy before it can apply entries.
func (b *Checkpoints) Incomplete() bool {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	return b.applied.incomplete
}

// SetIncomplete makes Incomplete report true.
func (b *Checkpoints) SetIncomplete() { b.change(func(a *applied) { a.incomplete = true }) }

// Damage returns the damage of a partition.
func (b *Checkpoints) Damage(tp topic.Partition) Damage {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	return b.applied.damage[tp]
}

// AddDamage raises the damage of a partition, and reports whether it was less.
func (b *Checkpoints) AddDamage(tp topic.Partition, d Damage) (news bool) {
	b.change(func(a *applied) {
		if news = d > a.damage[tp]; news {
			a.damage[tp] = d
		}
	})
	return news
}

// Verified removes the damage Corrupt, and reports whether the partition had it.
func (b *Checkpoints) Verified(tp topic.Partition) (had bool) {
	b.change(func(a *applied) {
		if had = a.damage[tp] == Corrupt; had {
			delete(a.damage, tp)
		}
	})
	return had
}

// Healed removes the damage of a partition that was replaced by a copy. Set its points first.
func (b *Checkpoints) Healed(tp topic.Partition) {
	b.change(func(a *applied) { delete(a.damage, tp) })
}

// SetIncoming sets the partitions that the file lists as Behind, whatever Damage returns. A copy can then replace
// their files without further writes. The caller must not change the map afterwards.
func (b *Checkpoints) SetIncoming(partitions map[topic.Partition]bool) {
	b.change(func(a *applied) { a.incoming = partitions })
}

// Damaged returns the partitions that have damage, in no order.
func (b *Checkpoints) Damaged() []topic.Partition {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	return slices.Collect(maps.Keys(b.applied.damage))
}
