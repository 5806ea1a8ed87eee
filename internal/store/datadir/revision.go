package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
)

// An old copy of the manifest has a valid checksum, and its cleanup policies may delete records that the current ones
// keep. A manifest therefore counts the changes of these policies in a property, which earlier releases preserve.
// RevisionFile gets that revision once the manifest is durable, so a manifest with a lower one is an old copy.
//
// A manifest without the property is either from before the first such change, or an earlier release has rebuilt it
// since. RevisionFile therefore also has some facts about the manifest that only a rebuild changes.
//
// The file has two lines: the xxHash64 of the second line as 16 hexadecimal digits, and a JSON object. Its field
// revision is the highest value that RevisionProperty has had. The fields cluster_id, first_producer_id and foreign
// describe the manifest at that time, and the last one has that mark for each topic's name and id.
//
// A cluster node needs neither, because its manifest has the index of a Raft entry.
const (
	// RevisionFile has the highest revision that the manifest has had.
	RevisionFile = layout.Revision
	// RevisionProperty is the property of the manifest that has its revision.
	RevisionProperty = "manifest.revision"
)

// revisionRecord is the content of RevisionFile. It describes the manifest at the time when it got its revision.
type revisionRecord struct {
	Revision        int64  `json:"revision"`
	Cluster         string `json:"cluster_id"`
	FirstProducerID int64  `json:"first_producer_id"`
	// Foreign has Topic.Foreign for every topic, by topicKey.
	Foreign map[string]bool `json:"foreign"`
}

func topicKey(t Topic) string { return t.Name + " " + encodeID(t.ID) }

// errRevisionDamaged is the error of a RevisionFile that does not match its checksum.
var errRevisionDamaged = errors.New("the checksum does not match")

// cleanupPolicy has the parts of a configuration that decide which records a topic keeps. The zero value keeps all.
func cleanupPolicy(c *TopicConfig) TopicConfig {
	if c == nil || c.Cleanup == 0 {
		return TopicConfig{}
	}
	// The settings say which values follow the defaults of the next start.
	return TopicConfig{Cleanup: c.Cleanup, RetentionAge: c.RetentionAge, RetentionBytes: c.RetentionBytes,
		TombstoneAge: c.TombstoneAge, CompactionLagMin: c.CompactionLagMin, Settings: c.Settings}
}

func (t Topic) removesRecords() bool {
	return !IsState(t.Name) && cleanupPolicy(t.Config) != TopicConfig{}
}

func (m *Manifest) revision() int64 {
	n, _ := strconv.ParseInt(m.Properties[RevisionProperty], 10, 64) // 0 without the property
	return n
}

func (m *Manifest) withRevision(n int64) *Manifest {
	return m.WithProperties(map[string]string{RevisionProperty: strconv.FormatInt(n, 10)})
}

// Revised is After, and raises the revision if the change replaces a policy that removes records.
func (m *Manifest) Revised(c *Change) *Manifest {
	replacesPolicy := func(t Topic) bool {
		i, found := m.Find(t.Name)
		return found && m.Topics[i].removesRecords() && cleanupPolicy(m.Topics[i].Config) != cleanupPolicy(t.Config)
	}
	if m.IsMember() || !slices.ContainsFunc(c.Topics, replacesPolicy) {
		return m.After(c)
	}
	return m.After(c).withRevision(m.revision() + 1)
}

// RecordRevision writes RevisionFile unless it is up to date. The manifest must be durable.
func (m *Manifest) RecordRevision(fsys vfs.FS, dir string) error {
	n := m.revision()
	if n == 0 || m.IsMember() {
		return nil
	}
	recorded, err := readRevision(fsys, dir)
	if err != nil || recorded.Revision >= n {
		return err
	}
	record := revisionRecord{Revision: n, Cluster: m.Properties[kraft.ClusterProperty], FirstProducerID: m.IDs.First, Foreign: map[string]bool{}}
	for _, t := range m.Topics {
		record.Foreign[topicKey(t)] = t.Foreign
	}
	body, err := json.Marshal(record)
	if err != nil {
		return err
	}
	body = append(body, '\n')
	return vfs.Replace(fsys, filepath.Join(dir, RevisionFile), append([]byte(checksum(body)+"\n"), body...))
}

// CheckRevision returns the flaw of RevisionFile if that file is damaged.
func CheckRevision(fsys vfs.FS, dir string) error {
	_, err := decodeRevisionFile(fsys, dir)
	if errors.Is(err, errRevisionDamaged) {
		return err
	}
	return nil // ReadManifest returns the other errors.
}

// readRevision returns the content of RevisionFile, or the zero value if the file is missing or damaged.
func readRevision(fsys vfs.FS, dir string) (revisionRecord, error) {
	record, err := decodeRevisionFile(fsys, dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errRevisionDamaged) {
		return revisionRecord{}, nil
	}
	return record, err
}

func decodeRevisionFile(fsys vfs.FS, dir string) (record revisionRecord, err error) {
	content, err := vfs.ReadFile(fsys, filepath.Join(dir, RevisionFile), RootFileMax)
	if err != nil && !errors.Is(err, vfs.ErrTooLarge) {
		return record, err
	}
	sum, body, _ := bytes.Cut(content, []byte("\n"))
	if string(sum) != checksum(body) || json.Unmarshal(body, &record) != nil {
		return revisionRecord{}, errRevisionDamaged
	}
	return record, nil
}

// precedes reports whether the record was written before the policies of a manifest without a revision were set.
//
// A rebuilt manifest has found all topics in the directory, and a topic that was found never counts as created
// again. If all recorded topics were found already, the rebuild shows in the identifiers instead: a repair
// reserves higher producer ids, and a broker chooses a new cluster id.
func (r *revisionRecord) precedes(m *Manifest) bool {
	removesRecorded := false
	for _, t := range m.Topics {
		wasForeign, isRecorded := r.Foreign[topicKey(t)]
		if isRecorded && t.Foreign != wasForeign {
			return t.Foreign
		}
		removesRecorded = removesRecorded || (isRecorded && t.removesRecords())
	}
	if !removesRecorded { // The policies are those of later topics, or of deleted ones.
		return true
	}
	cluster := m.Properties[kraft.ClusterProperty]
	return m.IDs.First > r.FirstProducerID || (cluster != "" && cluster != r.Cluster)
}

// atRevision returns an error if the manifest is older than the recorded revision, and could remove records. One that
// removes none or was rebuilt continues at that revision.
func (m *Manifest) atRevision(recorded revisionRecord, dir string) (*Manifest, error) {
	if m.IsMember() || m.revision() >= recorded.Revision {
		return m, nil
	}
	isRebuilt := m.revision() == 0 && recorded.precedes(m)
	if isRebuilt || !slices.ContainsFunc(m.Topics, Topic.removesRecords) {
		return m.withRevision(recorded.Revision), nil
	}
	return nil, &storage.ManifestError{File: filepath.Join(dir, ManifestFile), Reason: fmt.Sprintf(
		"it is an old copy, whose retention and cleanup policies could delete records that the current ones keep. "+
			"Put the current file back, or run 'oncelog repair' to continue without configurations, users and ACLs. "+
			"To apply its policies anyway, remove %s", filepath.Join(dir, RevisionFile))}
}
