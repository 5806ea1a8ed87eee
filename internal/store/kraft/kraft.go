// Package kraft reads the metadata log of a Kafka cluster, which is in one of the log
// directories of each node. It finds the topics with their partitions, replicas and
// configurations, the configurations of brokers, the access rules and the SCRAM users.
package kraft

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Dir is the directory of the metadata log in a log directory.
const Dir = topic.ClusterMetadata + "-0"

// Replicated is a partition with replicas on other brokers.
type Replicated struct {
	topic.Partition
	Replicas int
}

// partitionKey identifies a partition as the records do, by topic id.
type partitionKey struct {
	topic [16]byte
	index int32
}

// ReadReplicated returns the partitions with several replicas, in order, from the
// metadata log in a log directory. It returns none if there is no such log, and ignores a
// torn end.
func ReadReplicated(fsys vfs.FS, dir string) ([]Replicated, error) {
	m, err := readMetadata(fsys, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return m.replicated(), nil
}

// CountPartitions returns the number of partitions of each topic in the cluster, from the
// metadata log in a log directory. It returns nil if there is no log, or if records at
// its start are missing and no snapshot replaces them.
func CountPartitions(fsys vfs.FS, dir string) (map[string]int32, error) {
	m, err := readMetadata(fsys, dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !m.whole {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	counts := map[string]int32{}
	for k := range m.replicas {
		if name, exists := m.topics[k.topic]; exists {
			counts[name] = max(counts[name], k.index+1)
		}
	}
	return counts, nil
}

// Topic is a topic in the metadata log.
type Topic struct {
	ID     [16]byte
	Tiered bool // it has tiered storage
}

// ReadTopics returns the topics of the cluster from the metadata log in a log directory. It
// returns nil if the log is missing or incomplete.
func ReadTopics(fsys vfs.FS, dir string) (map[string]Topic, error) {
	m, err := readMetadata(fsys, dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !m.whole {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	all := make(map[string]Topic, len(m.topics))
	for id, name := range m.topics {
		all[name] = Topic{ID: id, Tiered: strings.EqualFold(strings.TrimSpace(m.configs[resource{topicResource, name}]["remote.storage.enable"]), "true")}
	}
	return all, nil
}

// readMetadata reads the newest snapshot and the log after it. If records are missing, an older
// snapshot or the log alone replaces them, provided that the log has all records from there on.
func readMetadata(fsys vfs.FS, dir string) (*metadata, error) {
	dir = filepath.Join(dir, Dir)
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	starts := snapshots(entries)
	m, err := readFrom(fsys, dir, entries, starts[0])
	if err != nil || m.sound() {
		return m, err
	}
	for _, start := range starts[1:] {
		if older, err := readFrom(fsys, dir, entries, start); err == nil && older.sound() && older.end >= starts[0].offset {
			return older, nil
		}
	}
	return m, nil
}

// readFrom reads a snapshot and the log after it.
func readFrom(fsys vfs.FS, dir string, entries []fs.DirEntry, start snapshot) (*metadata, error) {
	m, from := newMetadata(), start.offset
	if start.name != "" {
		if err := m.read(fsys, filepath.Join(dir, start.name), 0); err != nil {
			return nil, err
		}
		if !m.footer {
			m.suspect("%s lacks its end", start.name)
		}
	}
	m.end = from
	torn, first, reached := m.torn, true, int64(0)
	for _, e := range entries { // sorted, and so in the order of the log
		n, ok := segment.ParseName(e.Name())
		if ok && n.Suffix == segment.SuffixNone { // each such file is named by an offset that the log has reached
			reached = max(reached, n.Offset)
		}
		if ok && n.Kind == segment.KindLog && n.Suffix == segment.SuffixNone {
			m.whole = m.whole && !torn && (!first || n.Offset <= from)
			if err := m.read(fsys, filepath.Join(dir, e.Name()), from); err != nil {
				return nil, err
			}
			torn, first = m.torn, false // only the last file may have a torn end, because a broker may be writing it
		}
	}
	if m.end == 0 {
		m.suspect("it has no records")
	} else if m.end < reached && m.lostEnd == nil {
		m.lostEnd = fmt.Errorf("the records from offset %d on are missing", m.end)
	}
	m.whole = m.whole && !first
	return m, nil
}

// snapshot is a file <offset>-<epoch>.checkpoint, with the state before the offset. The zero value
// stands for the empty state.
type snapshot struct {
	name   string
	offset int64
}

// snapshots returns the snapshots from the newest to the oldest, and then the zero value.
func snapshots(entries []fs.DirEntry) (list []snapshot) {
	for _, e := range slices.Backward(entries) {
		id, ok := strings.CutSuffix(e.Name(), ".checkpoint")
		digits, _, _ := strings.Cut(id, "-")
		if n, err := strconv.ParseInt(digits, 10, 64); ok && err == nil {
			list = append(list, snapshot{e.Name(), n})
		}
	}
	return append(list, snapshot{})
}

// read applies the records of a file from an offset on.
func (m *metadata) read(fsys vfs.FS, path string, from int64) error {
	f, err := fsys.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return err
	}
	scan := segment.NewScanner(f, 0, size, true)
	defer scan.Close()
	var records batch.Records
	defer records.Close()
	for scan.Next() {
		b := scan.Batch()
		if b.LastOffset() < from {
			continue
		}
		if b.BaseOffset() > m.end {
			m.suspect("the records from offset %d to %d are missing", m.end, b.BaseOffset()-1)
		}
		m.end, m.footer = b.LastOffset()+1, b.IsControl() && isFooter(&records, b)
		if b.IsControl() {
			continue
		}
		for records.Reset(b); records.Next(); {
			if r := records.Record(); r.Offset >= from {
				m.apply(r.Value)
			}
		}
		if err := records.Err(); err != nil {
			return fmt.Errorf("read %s: %w", path, err)
		}
	}
	var torn *segment.TornError
	if torn, m.torn = errors.AsType[*segment.TornError](scan.Err()); m.torn {
		m.lostEnd = fmt.Errorf("%s is damaged or torn at byte %d", filepath.Base(path), torn.Pos)
		damaged, err := soundFrom(f, torn.Pos+1, size)
		m.whole = m.whole && !damaged
		return err
	}
	return scan.Err()
}

// footerKey is the key of the control record that ends a snapshot: version 0, type 4.
const footerKey = "\x00\x00\x00\x04"

// isFooter reports whether a control batch ends a snapshot.
func isFooter(records *batch.Records, b batch.Batch) bool {
	records.Reset(b)
	return records.Next() && string(records.Record().Key) == footerKey
}

// searchBytes is the distance after a bad batch within which soundFrom searches for a
// valid one. Batches of the metadata log are small.
const searchBytes = 1 << 20

// soundFrom reports whether there is a valid batch at or after a position. If so, the
// bytes before it are damaged, and not a torn end.
func soundFrom(f vfs.File, pos, size int64) (bool, error) {
	rest := make([]byte, max(min(size-pos, searchBytes), 0))
	if _, err := f.ReadAt(rest, pos); err != nil && err != io.EOF {
		return false, err
	}
	for ; len(rest) > 0; rest = rest[1:] {
		if b, err := batch.Parse(rest); err == nil && b.Check() == nil {
			return true, nil
		}
	}
	return false, nil
}

func (m *metadata) replicated() (list []Replicated) {
	for k, n := range m.replicas {
		if name, ok := m.topics[k.topic]; ok && n > 1 {
			list = append(list, Replicated{topic.Partition{Topic: name, Index: k.index}, n})
		}
	}
	slices.SortFunc(list, func(a, b Replicated) int { return a.Compare(b.Partition) })
	return list
}
