package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/leaderepoch"
	"github.com/oncelog/oncelog/internal/vfs"
)

// RefusedFile has the Stop of each partition that a startup has not recovered:
//
//	oncelog refused 1
//	<topic> <partition> <topic id, hex> <recovery point> <end> [<flag> ...]
//	<xxHash64 of the lines before, hex>
//
// The file exists only while there are such partitions. The topic id has 32 hexadecimal digits, and the hash has 16.
// The end is an offset that the log has reached, or 0. These are the flags:
//
//	Flag         Meaning
//	clean        The log was closed cleanly.
//	journaled    Nothing beyond the greater of the two offsets was acknowledged.
//	run-dropped  The journal's last run was incomplete.
//	no-points    The recovery points were lost.
//	kafka        Kafka may have been the last writer.
//	compacted    The topic was or had been compacted.
//
// A line applies only while the partition has that topic id and that recovery point. Kafka ignores the file, so repair
// a directory before you give it to Kafka.
const RefusedFile = layout.Refused

const refusedHead = "oncelog refused 1"

// Refusals is the content of RefusedFile. Startup removes the clean mark, empties the journal and
// rewrites the manifest, which are what shows how the partitions were left. A partition that it does
// not recover keeps its Stop here, so that every later reader judges its files by the same facts.
//
// It is safe for concurrent use. A nil Refusals is empty, and cannot be changed.
type Refusals struct {
	mu    sync.Mutex // leaf
	stops map[leaderepoch.Key]Stop

	writeMu sync.Mutex // held during Write, before mu
	filed   []byte     // content of the file; nil: there is none; empty: not known
	synced  bool       // filed is known to be durable
}

// NewRefusals returns the Refusals of a directory that has no RefusedFile.
func NewRefusals() *Refusals { return &Refusals{stops: map[leaderepoch.Key]Stop{}} }

// readRefusals reads RefusedFile. A file with a flaw counts as empty.
func (f *Flaws) readRefusals(fsys vfs.FS, dir string) *Refusals {
	r := NewRefusals()
	if r.filed = f.Read(fsys, dir, RefusedFile); r.filed == nil {
		return r
	}
	if err := r.decode(r.filed); err != nil {
		clear(r.stops)
		*f = append(*f, Flaw{Name: RefusedFile, Err: fmt.Errorf("%s is damaged: %w", RefusedFile, err), Damaged: true})
	}
	return r
}

// stopFlag is a field of a Stop, and its name in the file.
type stopFlag struct {
	name string
	set  *bool
}

func (s *Stop) flags() []stopFlag {
	return []stopFlag{{"clean", &s.Clean}, {"journaled", &s.Journaled}, {"run-dropped", &s.RunDropped},
		{"no-points", &s.NoPoints}, {"kafka", &s.Kafka}, {"compacted", &s.Compacted}}
}

func (r *Refusals) decode(content []byte) error {
	n := len(content) - checksumChars - 1
	if n < 1 || string(content[n:]) != checksum(content[:n])+"\n" {
		return errors.New("its checksum does not match")
	}
	lines := strings.Split(string(content[:n-1]), "\n")
	if lines[0] != refusedHead {
		return fmt.Errorf("it begins with %q", lines[0])
	}
	for _, line := range lines[1:] {
		var k leaderepoch.Key
		var s Stop
		var id []byte
		_, err := fmt.Sscanf(line, "%s %d %x %d %d", &k.Partition.Topic, &k.Partition.Index, &id, &s.Point, &s.End)
		if err != nil || len(id) != len(k.ID) {
			return fmt.Errorf("the line %q cannot be parsed", line)
		}
		copy(k.ID[:], id)
		words := strings.Fields(line)[1:]
		for _, f := range s.flags() {
			*f.set = slices.Contains(words, f.name)
		}
		r.stops[k] = s
	}
	return nil
}

// encode returns the content of the file, or nil if there are no entries.
func (r *Refusals) encode() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.stops) == 0 {
		return nil
	}
	var lines []string
	for k, s := range r.stops {
		line := fmt.Sprintf("%s %d %x %d %d", k.Partition.Topic, k.Partition.Index, k.ID[:], s.Point, s.End)
		for _, f := range s.flags() {
			if *f.set {
				line += " " + f.name
			}
		}
		lines = append(lines, line+"\n")
	}
	slices.Sort(lines)
	out := []byte(refusedHead + "\n" + strings.Join(lines, ""))
	return append(append(out, checksum(out)...), '\n')
}

// find returns the Stop of a partition, which may be outdated; see Dir.RefusedStop.
func (r *Refusals) find(k leaderepoch.Key) (s Stop, found bool) {
	if r == nil {
		return Stop{}, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s, found = r.stops[k]
	return s, found
}

// Put sets the Stop of a partition. Like the next two methods, it writes nothing.
func (r *Refusals) Put(m StoredPartition, s Stop) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stops[m.EpochKey()] = s
}

// Touch prepares for changes to the files of a partition, after which they are no longer as a clean
// stop left them. The log must still reach the offset at which it was closed.
func (r *Refusals) Touch(m StoredPartition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.stops[m.EpochKey()]; s.Clean {
		s.Clean, s.End = false, s.Point
		r.stops[m.EpochKey()] = s
	}
}

// Forget removes the entries for which done returns true.
func (r *Refusals) Forget(done func(leaderepoch.Key, Stop) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.stops, done)
}

// ForgetPartition removes the entry of one partition.
func (r *Refusals) ForgetPartition(m StoredPartition) {
	r.Forget(func(k leaderepoch.Key, _ Stop) bool { return k == m.EpochKey() })
}

// Write makes the entries durable. Without entries there is no file.
func (r *Refusals) Write(fsys vfs.FS, dir string) (err error) {
	r.writeMu.Lock()
	defer r.writeMu.Unlock()
	next, path := r.encode(), filepath.Join(dir, RefusedFile)
	switch {
	case next == nil && r.filed == nil:
	case next == nil:
		err = RemoveFile(fsys, path)
	case !bytes.Equal(next, r.filed):
		err = vfs.Replace(fsys, path, next)
	case !r.synced: // the process that wrote the file may have died before it synced the directory
		err = fsys.SyncDir(dir)
	}
	if r.filed, r.synced = next, err == nil; err != nil {
		r.filed = []byte{}
		return fmt.Errorf("record the refused partitions in %s: %w", path, vfs.NoSpace(err))
	}
	return nil
}

// needsRecovery reports whether a partition of the manifest has acknowledged records that may only be
// in the rescue file.
func (d *Dir) needsRecovery() bool {
	if d.Refused == nil {
		return false
	}
	d.Refused.mu.Lock()
	stops := maps.Clone(d.Refused.stops)
	d.Refused.mu.Unlock()
	for k, s := range stops {
		if s.End > s.Point && d.Manifest.EpochKey(k.Partition) == k && d.Checkpoints.Get(k.Partition).RecoveryPoint == s.Point {
			return true
		}
	}
	return false
}
