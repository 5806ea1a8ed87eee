// Package pins keeps a store from changing bytes that something else still needs.
//
// A node's Raft log refers to bytes in the segments instead of storing them again. The store knows nothing of that.
// It gets an FS of this package, which sees every way in which a file can lose bytes: a write, a truncation, a writable
// mapping, a removal, and a rename of the file or of a directory above it. If such an operation touches pinned bytes,
// their holders are rescued first, and if that fails, the operation fails and has changed nothing. A file that is only
// removed keeps its bytes, so its holders may keep the file instead.
//
// Recovery, retention, compaction, erasure, tiering, deleted topics, copies, repairs and a detach therefore need no
// code of their own, and neither will anything that is added later.
package pins

import (
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Range is the bytes from From on and below To of the file with a clean name.
type Range struct {
	Name     string
	From, To int64
}

// FS is a file system in which holders of type H pin bytes. It is safe for concurrent use.
type FS[H comparable] struct {
	vfs.Wrapper
	rescue func([]H) error
	keep   func(name string, holders []H) bool

	mu       sync.Mutex          // leaf; guards all below, and the nodes
	nodes    map[string]*node[H] // of the files that are open for writing or have pins, by name
	below    map[string]int      // by directory: how many of those files are below it
	unnaming []string            // files and directories that are being removed, renamed or replaced
}

// node is what is known of one file.
type node[H comparable] struct {
	name     string // "" once the file has none
	writers  int    // open descriptors
	pins     []pin[H]
	changing []span // by running operations
}

type pin[H comparable] struct {
	span
	holder H
}

type span struct{ from, to int64 }

var wholeFile = span{0, math.MaxInt64}

func (s span) overlaps(other span) bool { return s.from < other.to && other.from < s.to }

// New returns an FS without pins. It calls rescue before an operation that touches the pins of some holders, on that
// operation's goroutine. rescue may be called concurrently, with the same holder several times, and with holders that
// were just released. It should release those that no longer need their bytes.
//
// Before a file with pins is removed or replaced, the FS calls keep in the same way. If that returns true, the holders
// no longer need the name of the file, and are not rescued.
func New[H comparable](fsys vfs.FS, rescue func([]H) error, keep func(name string, holders []H) bool) *FS[H] {
	return &FS[H]{FS: fsys, rescue: rescue, keep: keep, nodes: map[string]*node[H]{}, below: map[string]int{}}
}

// Hold pins bytes of a file that is open for writing, and reports whether it did. It declines while an operation that
// may change them is running, and if the open file has lost its name.
func (p *FS[H]) Hold(holder H, r Range) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	n, s := p.nodes[r.Name], span{r.From, r.To}
	if n == nil || n.writers == 0 || slices.ContainsFunc(n.changing, s.overlaps) {
		return false
	}
	if slices.ContainsFunc(p.unnaming, func(name string) bool { return isWithin(r.Name, name) }) {
		return false
	}
	n.pins = append(n.pins, pin[H]{s, holder})
	return true
}

// Restore pins bytes that an earlier process has pinned. No operation may be running.
func (p *FS[H]) Restore(holder H, r Range) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.nodeLocked(r.Name)
	n.pins = append(n.pins, pin[H]{span{r.From, r.To}, holder})
}

// Release removes the pins of all holders for which isDone returns true. That function must not block.
func (p *FS[H]) Release(isDone func(H) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.nodes {
		n.pins = slices.DeleteFunc(n.pins, func(one pin[H]) bool { return isDone(one.holder) })
		p.forgetIfUnusedLocked(n)
	}
}

func (p *FS[H]) nodeLocked(name string) *node[H] {
	n := p.nodes[name]
	if n == nil {
		n = new(node[H])
		p.nameLocked(n, name)
	}
	return n
}

// nameLocked gives a node another name, or with "" none.
func (p *FS[H]) nameLocked(n *node[H], name string) {
	if n.name != "" {
		delete(p.nodes, n.name)
		p.countLocked(n.name, -1)
	}
	if n.name = name; name != "" {
		if other := p.nodes[name]; other != nil { // It was opened during the rename.
			p.nameLocked(other, "")
		}
		p.nodes[name] = n
		p.countLocked(name, 1)
	}
}

// countLocked changes the count of all directories above a file.
func (p *FS[H]) countLocked(name string, by int) {
	for end := strings.LastIndexByte(name, filepath.Separator); end > 0; end = strings.LastIndexByte(name[:end], filepath.Separator) {
		dir := name[:end]
		if p.below[dir] += by; p.below[dir] == 0 {
			delete(p.below, dir)
		}
	}
}

// withinLocked returns the node of a file, or those below a directory.
func (p *FS[H]) withinLocked(name string) (nodes []*node[H]) {
	if n := p.nodes[name]; n != nil {
		return append(nodes, n)
	}
	if p.below[name] == 0 {
		return nil
	}
	for _, n := range p.nodes {
		if isWithin(n.name, name) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

func (p *FS[H]) forgetIfUnusedLocked(n *node[H]) {
	if n.writers == 0 && len(n.pins) == 0 {
		p.nameLocked(n, "")
	}
}

// appendHolders appends the holders whose pins overlap a span.
func (n *node[H]) appendHolders(holders []H, s span) []H {
	for _, one := range n.pins {
		if one.overlaps(s) {
			holders = append(holders, one.holder)
		}
	}
	return holders
}

func (p *FS[H]) rescueAll(holders []H) error {
	if len(holders) == 0 {
		return nil
	}
	return p.rescue(holders)
}

// isWithin reports whether a name is another one, or lies below it.
func isWithin(name, other string) bool {
	rest, found := strings.CutPrefix(name, other)
	return found && (rest == "" || rest[0] == filepath.Separator)
}

// OpenFile implements vfs.FS.
func (p *FS[H]) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if flag&(os.O_WRONLY|os.O_RDWR|os.O_TRUNC) == 0 {
		return p.FS.OpenFile(name, flag, perm)
	}
	p.mu.Lock()
	f := &file[H]{fsys: p, node: p.nodeLocked(filepath.Clean(name))}
	f.node.writers++
	p.mu.Unlock()

	var emptied span
	if flag&os.O_TRUNC != 0 {
		emptied = wholeFile
	}
	err := f.change(emptied, func() (err error) {
		f.File, err = p.FS.OpenFile(name, flag, perm)
		return err
	})
	if err != nil {
		f.leave()
		return nil, err
	}
	return f, nil
}

// Remove implements vfs.FS.
func (p *FS[H]) Remove(name string) error {
	clean := filepath.Clean(name)
	return p.unname([]string{clean}, nil, func() error {
		err := p.FS.Remove(name)
		if err == nil {
			p.move(clean, "")
		}
		return err
	})
}

// Rename implements vfs.FS.
func (p *FS[H]) Rename(oldname, newname string) error {
	from, to := filepath.Clean(oldname), filepath.Clean(newname)
	removed, moved, target := []string{to}, []string{from}, to
	if awaitsRemoval(to) {
		removed, moved, target = []string{to, from}, nil, ""
	}
	return p.unname(removed, moved, func() error {
		err := p.FS.Rename(oldname, newname)
		if err == nil && from != to {
			p.move(to, "")
			p.move(from, target)
		}
		return err
	})
}

// awaitsRemoval reports whether a name is of the kind that Kafka and the store give to a segment or a partition before
// they remove it. Nothing changes such a file, or renames it again.
func awaitsRemoval(name string) bool {
	return strings.HasSuffix(name, ".deleted") || strings.HasSuffix(name, "-delete")
}

// holdersLocked returns the holders of the files within some names, by the name of each file.
func (p *FS[H]) holdersLocked(names []string) map[string][]H {
	holders := map[string][]H{}
	for _, name := range names {
		for _, n := range p.withinLocked(name) {
			if len(n.pins) > 0 {
				holders[n.name] = n.appendHolders(nil, wholeFile)
			}
		}
	}
	return holders
}

// unname calls an operation that takes some names away from their files and directories. The moved ones get other
// names, under which they may change.
func (p *FS[H]) unname(removed, moved []string, do func() error) error {
	names := slices.Concat(removed, moved)
	p.mu.Lock()
	p.unnaming = append(p.unnaming, names...)
	ofRemoved, ofMoved := p.holdersLocked(removed), p.holdersLocked(moved)
	p.mu.Unlock()

	var holders []H
	for _, some := range ofMoved {
		holders = append(holders, some...)
	}
	for _, name := range slices.Sorted(maps.Keys(ofRemoved)) { // The order keeps simulations deterministic.
		if !p.keep(name, ofRemoved[name]) {
			holders = append(holders, ofRemoved[name]...)
		}
	}
	err := p.rescueAll(holders)
	if err == nil {
		err = do()
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range names {
		p.unnaming = without(p.unnaming, name)
	}
	return err
}

// move follows the rename of a file or directory, or with an empty target its removal. Pins that are left refer to the
// old name, so a rename ends them. Those of a removed file still guard it against the descriptors that are open.
func (p *FS[H]) move(from, to string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.withinLocked(from) {
		if to != "" {
			n.pins = nil
		}
		if to == "" || n.writers == 0 {
			p.nameLocked(n, "")
		} else {
			p.nameLocked(n, to+n.name[len(from):])
		}
	}
}

// without removes one occurrence of a value from a list.
func without[T comparable](list []T, value T) []T {
	i := slices.Index(list, value)
	return slices.Delete(list, i, i+1)
}
