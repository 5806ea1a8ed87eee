package catalog

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
	"github.com/oncelog/oncelog/log"
)

// manifestVersion is the version that is written, and the newest that can be read.
const manifestVersion = 1

// manifest has the topics, and what else is not in their directories. It is not modified once
// it is written: a change makes a copy.
//
// The file is one indented JSON object. In every version it begins and ends like this:
//
//	{
//	  "version": 1,
//	  …
//	  "checksum": "0123456789abcdef"
//	}
//
// The checksum is xxHash64 of all bytes before its own line. It is checked before anything is
// parsed.
type manifest struct {
	inUse     inUse
	topics    []manifestTopic    // ascending by name
	deletions []manifestDeletion // topics whose directories are being removed
	ids       idRange            // producer ids reserved in this directory
	// properties are texts that the program stores by name. The map is not modified.
	properties map[string]string
}

type manifestTopic struct {
	name       string
	id         checkpoint.TopicID // zero if Kafka gave it none
	partitions int32              // indexes are below this
	foreign    bool               // found in the directory, not created here
	compacted  bool               // is or was compacted, so that its offsets may have gaps
	lost       bool               // ongoing transactions may have lost records in it; see Lost
	config     *TopicConfig       // nil: none stored
	// unproven is set for a state topic whose other partitions may be in other directories:
	// then partitions is the least possible number. Every Open determines it; it is not
	// stored.
	unproven bool
	// assumed is set if partitions is only right when the directory is complete, and little
	// proves that. It is not stored either.
	assumed bool
	// former is a wrong number of partitions that an earlier opening placed records by; 0:
	// there was none. The file keeps it until ForgetFormer.
	former int32
}

type manifestDeletion struct {
	name       string
	id         checkpoint.TopicID
	partitions int32 // 0: everything is removed, and only the name is kept; see Deleted
}

// inUse has which files of the write-ahead path are in use while the store is open, and after
// a crash.
type inUse struct {
	wal.State
	// durability is the level of topics whose configuration has none. Recovery needs it while
	// a file is in use.
	durability log.Durability
}

// withInUse returns a copy of the manifest with s.
func (m *manifest) withInUse(s inUse) *manifest {
	n := *m
	n.inUse = s
	return &n
}

func (m *manifest) find(name string) (int, bool) {
	return slices.BinarySearchFunc(m.topics, name, func(t manifestTopic, name string) int { return cmp.Compare(t.name, name) })
}

// with returns a copy of the manifest with a topic added or replaced.
func (m *manifest) with(t manifestTopic) *manifest {
	n := *m
	n.topics = slices.Clone(m.topics)
	i, found := n.find(t.name)
	if found {
		n.topics[i] = t
	} else {
		n.topics = slices.Insert(n.topics, i, t)
	}
	return &n
}

// without returns a copy of the manifest in which a topic is being deleted.
func (m *manifest) without(name string) *manifest {
	n := *m
	n.topics, n.deletions = slices.Clone(m.topics), slices.Clone(m.deletions)
	if i, found := n.find(name); found {
		t := n.topics[i]
		n.topics = slices.Delete(n.topics, i, i+1)
		n.deletions = append(n.deletions, manifestDeletion{name: name, id: t.id, partitions: t.partitions})
	}
	return &n
}

// deleted returns a copy of the manifest without a deletion that is finished. With keepName
// set it keeps the topic's name.
func (m *manifest) deleted(d manifestDeletion, keepName bool) *manifest {
	n := *m
	n.deletions = slices.DeleteFunc(slices.Clone(m.deletions), func(o manifestDeletion) bool {
		return o == d || o.name == d.name && o.partitions == 0
	})
	if keepName {
		n.deletions = append(n.deletions, manifestDeletion{name: d.name})
	}
	return &n
}

// The file as JSON.
type (
	manifestJSON struct {
		Version   int            `json:"version"`
		Memory    *memoryJSON    `json:"memory,omitempty"`
		Topics    []topicJSON    `json:"topics"`
		Deletions []deletionJSON `json:"deletions,omitempty"`
		IDs       *idsJSON       `json:"producer_ids,omitempty"`
		// Properties are sorted by name, as encoding/json does with maps.
		Properties map[string]string `json:"properties,omitempty"`
		Checksum   string            `json:"checksum"`
	}
	memoryJSON struct {
		Journal    bool   `json:"journal,omitempty"`
		Tail       bool   `json:"tail,omitempty"`
		Durability string `json:"durability"`
		Store      string `json:"store,omitempty"`
	}
	idsJSON struct {
		First int64 `json:"first"`
		End   int64 `json:"end"`
	}
	topicJSON struct {
		Name       string      `json:"name"`
		ID         string      `json:"id,omitempty"`
		Partitions int32       `json:"partitions"`
		Foreign    bool        `json:"foreign,omitempty"`
		Compacted  bool        `json:"compacted,omitempty"`
		Lost       bool        `json:"lost,omitempty"`
		Config     *configJSON `json:"config,omitempty"`
	}
	deletionJSON struct {
		Name       string `json:"name"`
		ID         string `json:"id,omitempty"`
		Partitions int32  `json:"partitions"`
	}
	configJSON struct {
		Durability         string `json:"durability,omitempty"`
		Cleanup            string `json:"cleanup,omitempty"`
		RetentionAge       string `json:"retention_age,omitempty"`
		RetentionBytes     int64  `json:"retention_bytes,omitempty"`
		SegmentBytes       int64  `json:"segment_bytes,omitempty"`
		SegmentAge         string `json:"segment_age,omitempty"`
		BatchBytesMax      int    `json:"batch_bytes_max,omitempty"`
		LogAppendTime      bool   `json:"log_append_time,omitempty"`
		TimestampBeforeMax string `json:"timestamp_before_max,omitempty"`
		TimestampAfterMax  string `json:"timestamp_after_max,omitempty"`
		IndexIntervalBytes int    `json:"index_interval_bytes,omitempty"`
		Extra              string `json:"extra,omitempty"`
	}
)

// The end of the file: the line with the checksum, and the brace.
const (
	checksumHead  = "  \"checksum\": \""
	checksumChars = 16
	checksumTail  = "\"\n}\n"
)

func checksum(b []byte) string { return fmt.Sprintf("%016x", xxhash.Sum64(b)) }

// decodeManifest decodes the contents of the file. Errors: *ManifestError, ErrNewerFormat.
func decodeManifest(b []byte) (*manifest, error) {
	bad := func(format string, args ...any) error { return &ManifestError{Reason: fmt.Sprintf(format, args...)} }
	n := len(b) - len(checksumHead) - checksumChars - len(checksumTail)
	if n < 0 {
		return nil, bad("%d bytes are too few", len(b))
	}
	if want := checksumHead + checksum(b[:n]) + checksumTail; string(b[n:]) != want {
		return nil, bad("the checksum does not match")
	}
	var head struct{ Version int }
	if err := json.Unmarshal(b, &head); err != nil {
		return nil, bad("%v", err)
	}
	if head.Version > manifestVersion {
		return nil, fmt.Errorf("%w: %s has version %d, this program reads up to %d; use a newer one", ErrNewerFormat, ManifestFile, head.Version, manifestVersion)
	}
	var file manifestJSON
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&file); err != nil {
		return nil, bad("%v", err)
	}
	if _, err := d.Token(); err != io.EOF || file.Version < 1 {
		return nil, bad("version %d, or bytes behind its end", file.Version)
	}
	m, err := file.manifest()
	if err != nil {
		return nil, bad("%v", err)
	}
	return m, nil
}

func (file *manifestJSON) manifest() (*manifest, error) {
	m := &manifest{properties: file.Properties}
	if s := file.Memory; s != nil {
		m.inUse = inUse{State: wal.State{Journal: s.Journal, Mapped: s.Tail}}
		var err error
		if m.inUse.durability, err = decodeDurability(s.Durability); err != nil {
			return nil, err
		}
		id, err := hex.DecodeString(s.Store)
		if err != nil || len(id) != 0 && len(id) != len(m.inUse.Store) {
			return nil, &ManifestError{Reason: fmt.Sprintf("the store of memory is %q, want 32 hexadecimal digits", s.Store)}
		}
		copy(m.inUse.Store[:], id)
	}
	if r := file.IDs; r != nil {
		m.ids = idRange{r.First, r.End}
		if r.First < 0 || r.End <= r.First {
			return nil, fmt.Errorf("producer ids from %d to %d", r.First, r.End)
		}
	}
	for _, t := range file.Topics {
		id, err := decodeID(t.Name, t.ID, t.Partitions)
		if err != nil {
			return nil, err
		}
		config, err := decodeConfig(t.Config)
		if err != nil {
			return nil, fmt.Errorf("topic %q: %w", t.Name, err)
		}
		i, found := m.find(t.Name)
		if found {
			return nil, fmt.Errorf("topic %q is there twice", t.Name)
		}
		m.topics = slices.Insert(m.topics, i, manifestTopic{name: t.Name, id: id, partitions: t.Partitions, foreign: t.Foreign, compacted: t.Compacted, lost: t.Lost, config: config})
	}
	for _, d := range file.Deletions {
		id, err := decodeID(d.Name, d.ID, d.Partitions)
		if err != nil {
			return nil, err
		}
		m.deletions = append(m.deletions, manifestDeletion{name: d.Name, id: id, partitions: d.Partitions})
	}
	return m, nil
}

func encodeID(id checkpoint.TopicID) string {
	if id == (checkpoint.TopicID{}) {
		return ""
	}
	return id.String()
}

// decodeID checks the fields that identify a topic.
func decodeID(name, text string, partitions int32) (id checkpoint.TopicID, err error) {
	if err := topic.CheckName(name); err != nil {
		return id, err
	}
	if partitions < 0 {
		return id, fmt.Errorf("topic %q has %d partitions", name, partitions)
	}
	if text != "" {
		id, err = checkpoint.ParseTopicID(text)
	}
	return id, err
}

func encodeDuration(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}

func encodeConfig(t *TopicConfig) *configJSON {
	if t == nil {
		return nil
	}
	c := &configJSON{
		Cleanup: t.Cleanup.String(), RetentionAge: encodeDuration(t.RetentionAge), RetentionBytes: t.RetentionBytes,
		SegmentBytes: t.SegmentBytes, SegmentAge: encodeDuration(t.SegmentAge), BatchBytesMax: t.BatchBytesMax,
		LogAppendTime:      t.Timestamps == batch.LogAppendTime,
		TimestampBeforeMax: encodeDuration(t.TimestampBeforeMax), TimestampAfterMax: encodeDuration(t.TimestampAfterMax),
		IndexIntervalBytes: t.IndexIntervalBytes, Extra: joinExtra(t.Settings, t.Extra),
	}
	if t.Durability != log.DurabilityDefault {
		c.Durability = t.Durability.String()
	}
	return c
}

func decodeConfig(c *configJSON) (*TopicConfig, error) {
	if c == nil {
		return nil, nil
	}
	t := &TopicConfig{RetentionBytes: c.RetentionBytes, SegmentBytes: c.SegmentBytes, BatchBytesMax: c.BatchBytesMax, IndexIntervalBytes: c.IndexIntervalBytes}
	t.Settings, t.Extra = splitExtra(c.Extra)
	if c.LogAppendTime {
		t.Timestamps = batch.LogAppendTime
	}
	if c.Durability != "" {
		var err error
		if t.Durability, err = decodeDurability(c.Durability); err != nil {
			return nil, err
		}
	}
	for t.Cleanup.String() != c.Cleanup {
		if t.Cleanup++; t.Cleanup > CleanupDelete|CleanupCompact {
			return nil, fmt.Errorf("unknown cleanup %q", c.Cleanup)
		}
	}
	for _, d := range []struct {
		to   *time.Duration
		text string
	}{
		{&t.RetentionAge, c.RetentionAge}, {&t.SegmentAge, c.SegmentAge},
		{&t.TimestampBeforeMax, c.TimestampBeforeMax}, {&t.TimestampAfterMax, c.TimestampAfterMax},
	} {
		if d.text == "" {
			continue
		}
		v, err := time.ParseDuration(d.text)
		if err != nil {
			return nil, err
		}
		*d.to = v
	}
	return t, t.Validate()
}

func decodeDurability(text string) (log.Durability, error) {
	for _, d := range []log.Durability{log.DurabilityOS, log.DurabilityFsync} {
		if text == d.String() {
			return d, nil
		}
	}
	return 0, fmt.Errorf("unknown durability %q", text)
}

// readManifest reads the manifest of a directory. It returns an empty one if the directory has
// none and needs none.
func readManifest(fsys vfs.FS, dir string) (*manifest, error) {
	path := filepath.Join(dir, ManifestFile)
	b, err := vfs.ReadFile(fsys, path, rootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return &manifest{}, checkMissingManifest(fsys, dir)
	}
	if err != nil {
		return nil, err
	}
	m, err := decodeManifest(b)
	if e, ok := errors.AsType[*ManifestError](err); ok {
		e.File = path
	}
	return m, err
}

// checkMissingManifest returns an error if a directory without manifest has files that need
// one.
func checkMissingManifest(fsys vfs.FS, dir string) error {
	for _, name := range []string{wal.JournalFile, wal.RescueFile, wal.BufferFile} {
		_, err := fsys.Stat(filepath.Join(dir, name))
		if err == nil {
			return &ManifestError{File: filepath.Join(dir, ManifestFile), Reason: "it is gone, and " + name +
				" is there, with appends of topics that only the manifest names; put the manifest back"}
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// Gapless reports for each topic whether it was created in this directory and never compacted:
// then its offsets have no gaps. Errors are those of MadeHere.
func Gapless(fsys vfs.FS, dir string) (map[string]bool, error) {
	m, err := readManifest(fsys, dir)
	if err != nil {
		return nil, err
	}
	gapless := map[string]bool{}
	for _, t := range m.topics {
		gapless[t.name] = !t.foreign && !t.compacted
	}
	return gapless, nil
}

// MadeHere returns the partitions of the topics that were created in a directory and not
// deleted, in order. Each must have its directory. It reads only the manifest, and returns
// none if there is no manifest. Errors: *ManifestError, ErrNewerFormat, those of the file
// system.
func MadeHere(fsys vfs.FS, dir string) ([]topic.Partition, error) {
	m, err := readManifest(fsys, dir)
	if err != nil {
		return nil, err
	}
	var made []topic.Partition
	for _, t := range m.topics {
		for i := int32(0); !t.foreign && i < t.partitions; i++ {
			made = append(made, topic.Partition{Topic: t.name, Index: i})
		}
	}
	return made, nil
}
