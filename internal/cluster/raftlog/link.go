package raftlog

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/vfs"
)

// A segment that is removed while entries refer to it gets a hard link in the directory of the log, so that these
// entries need no filling. Deleting a topic or its records, retention, compaction and erasure therefore copy nothing,
// and the name is free for a new segment at once. The link is durable before the segment loses its name, and it is
// deleted when its entries are trimmed. A removal of records is followed by an erasure of the log, which does that;
// see erase.go in package node.
//
// Putting the removal off until then would need no link. But a new topic of the same name would have to wait for a
// checkpoint and for the slowest node, and so would every entry behind it.
//
// The costs are that the space of such a segment returns later, and that Tidy frees it without pauses for the appends.
// Entries are filled after all if the disk is nearly full, or if it refuses the link.
//
// The name of a link is
//
//	link-<path>-<sequence>-<salt>-<position>.raft
//
// with hexadecimal fields. <path> is the first 16 bytes of the SHA-256 of the path in the references. The other fields
// identify the newest outline that refers to the segment, by the header of its file and its position there. Several
// segments can have the same path over time, so a reference leads to the first link of its path whose outline is not
// older than its own. Without such a link it leads to the path. Release 0.9.0 takes a link for an unused file of the
// log, and deletes it.
const (
	linkPrefix = "link-"
	linkFormat = linkPrefix + "%s-%x-%x-%x" + suffix
)

// link is the name of a removed segment in the directory of the log. It does not change once Load has returned.
type link struct {
	name    string
	path    string // as hashPath returns it
	size    int64
	newest  position
	holders []*outline
}

func hashPath(path string) string {
	sum := sha256.Sum256([]byte(path))
	return fmt.Sprintf("%x", sum[:16])
}

func (o *outline) position() position { return position{sequence: o.file.sequence, pos: o.pos} }

func isLink(name string) bool { return strings.HasPrefix(filepath.Base(name), linkPrefix) }

// isSpent reports whether no entry needs the link any more.
func (k *link) isSpent() bool {
	return !slices.ContainsFunc(k.holders, func(o *outline) bool { return !o.isDone() })
}

// linkOf returns the link to which a reference of an entry leads, or nil.
func (l *Log) linkOf(o *outline, path string) (found *link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.links) == 0 {
		return nil
	}
	hashed := hashPath(path)
	for _, k := range l.links {
		isCandidate := k.path == hashed && !k.newest.before(o.position())
		if isCandidate && (found == nil || k.newest.before(found.newest)) {
			found = k
		}
	}
	return found
}

// locate returns the name of the file to which a reference of an entry leads.
func (l *Log) locate(o *outline, path string) string {
	if k := l.linkOf(o, path); k != nil {
		return k.name
	}
	return l.segmentName(path)
}

// keep links a segment that is about to be removed, and reports whether its holders can do without its name. After any
// error it returns false, because filling them needs neither space nor links.
func (l *Log) keep(segment string, holders []*outline) bool {
	holders = needingSegments(holders)
	if len(holders) == 0 {
		return false
	}
	path, isLocal := l.pathOf(segment)
	if !isLocal {
		return false
	}
	newest := holders[len(holders)-1]
	if l.linkOf(newest, path) != nil { // An earlier removal has failed, or a crash has interrupted it.
		return l.fsys.SyncDir(l.dir) == nil
	}
	k := &link{path: hashPath(path), size: l.sizeOf(segment), newest: newest.position(), holders: holders}
	k.name = filepath.Join(l.dir, fmt.Sprintf(linkFormat, k.path, k.newest.sequence, newest.file.salt, k.newest.pos))
	if vfs.Link(l.fsys, segment, k.name) != nil {
		return false
	}
	if l.fsys.SyncDir(l.dir) != nil {
		l.unwant(k.name)
		return false
	}
	l.mu.Lock()
	l.links = append(l.links, k)
	l.mu.Unlock()
	l.releaseLinks() // The entries may have been trimmed meanwhile.
	return true
}

// sizeOf returns the size of a segment or link. It returns 0 after an error, because only a gauge depends on it.
func (l *Log) sizeOf(name string) int64 {
	info, err := l.fsys.Stat(name)
	if err != nil {
		return 0
	}
	return info.Size()
}

// LinkedBytes returns the size of the removed segments that the log keeps. Any goroutine may call it.
func (l *Log) LinkedBytes() (bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.links {
		bytes += k.size
	}
	return bytes
}

// releaseLinks leaves the links that are no longer needed to Tidy.
func (l *Log) releaseLinks() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.links = slices.DeleteFunc(l.links, func(k *link) bool {
		if !k.isSpent() {
			return false
		}
		l.trash.unwanted = append(l.trash.unwanted, k.name)
		l.trash.due.ring()
		return true
	})
}

// FillLinked fills the entries that refer to removed segments, because the disk needs the space of those. It returns
// how many bytes will be free once Tidy has deleted them. Any goroutine may call it, and again after a shortage.
func (l *Log) FillLinked() (bytes int64, err error) {
	l.mu.Lock()
	links := slices.Clone(l.links)
	l.mu.Unlock()
	for _, k := range links {
		info, statErr := l.fsys.Stat(k.name) // Tidy may have been faster.
		if err := l.rescue(k.holders); err != nil {
			return bytes, err
		}
		if statErr == nil && k.isSpent() {
			bytes += info.Size()
		}
	}
	return bytes, nil
}

// findLinks takes the links of some files from the names in the directory.
func (l *Log) findLinks(names []string, files []*file) {
	var links []*link
	for _, name := range names {
		k := &link{name: name}
		var salt uint32
		fields := strings.ReplaceAll(strings.TrimSuffix(filepath.Base(name), suffix), "-", " ")
		_, err := fmt.Sscanf(fields, "link %s %x %x %x", &k.path, &k.newest.sequence, &salt, &k.newest.pos)
		isOwner := func(f *file) bool { return f.sequence == k.newest.sequence && f.salt == salt }
		if err == nil && slices.ContainsFunc(files, isOwner) {
			k.size = l.sizeOf(name)
			links = append(links, k)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.links = links
}

// settleLinks forgets the links for which Load has found no entry. If the newest outline of a link was lost with a torn
// tail, the log continues in another file, because a new outline in its position would lead to the wrong segment.
func (l *Log) settleLinks(newest *file) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.links = slices.DeleteFunc(l.links, (*link).isSpent)
	for _, k := range l.links {
		if !k.newest.before(position{sequence: newest.sequence, pos: newest.end}) {
			newest.abandoned = true
		}
	}
}

// mayBeSameFile reports whether a segment may still have its name beside its link, because a crash has interrupted or
// undone its removal. The store could then change the bytes through that name.
func (l *Log) mayBeSameFile(segment string, k *link) bool {
	named, err := l.fsys.Stat(segment)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	linked, err := l.fsys.Stat(k.name)
	return err != nil || vfs.IdentityOf(named) == vfs.IdentityOf(linked)
}
