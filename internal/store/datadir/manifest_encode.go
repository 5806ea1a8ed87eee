package datadir

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// TopicTexts has the JSON of topics by name. Without it the cost of creating a topic would grow
// with the number of the others.
type TopicTexts map[string]topicText

type topicText struct {
	of   Topic
	text []byte
}

// noTopics is replaced by the topics.
const noTopics = "\"topics\": []"

// Encode returns the contents of the file. It takes the texts of unchanged topics from known,
// and updates that; nil is allowed.
func (m *Manifest) Encode(known TopicTexts) ([]byte, error) {
	file := manifestJSON{Version: m.version(), Topics: []topicJSON{}, Properties: m.Properties, Checksum: checksum(nil)}
	if m.IsMember() {
		file.Member = &memberJSON{Cluster: hex.EncodeToString(m.Membership.Cluster[:]), Index: m.Membership.Index}
	}
	if s := m.InUse; s.Journal || s.Mapped {
		file.Memory = &memoryJSON{Journal: s.Journal, Tail: s.Mapped, Durability: s.Durability.String()}
		if s.Store != ([16]byte{}) {
			file.Memory.Store = hex.EncodeToString(s.Store[:])
		}
	}
	if m.IDs != (IDRange{}) {
		file.IDs = &idsJSON{m.IDs.First, m.IDs.End}
	}
	for _, d := range m.Deletions {
		file.Deletions = append(file.Deletions, deletionJSON{Name: d.Name, ID: encodeID(d.ID), Partitions: d.Partitions})
	}
	b, err := json.MarshalIndent(file, "", "  ")
	if err != nil {
		return nil, err
	}
	if b, err = m.insertTopics(b, known); err != nil {
		return nil, err
	}
	b = b[:len(b)+1-len(checksumHead)-checksumChars-len(checksumTail)]
	return fmt.Appendf(b, "%s%s%s", checksumHead, checksum(b), checksumTail), nil
}

// insertTopics inserts the topics into the text of a manifest that has none.
func (m *Manifest) insertTopics(b []byte, known TopicTexts) ([]byte, error) {
	if len(m.Topics) == 0 {
		return b, nil
	}
	head, tail, found := bytes.Cut(b, []byte(noTopics))
	invariant.Check(found, "a manifest without topics: %s", b)
	const perTopic = 256 // a guess
	out := make([]byte, 0, len(b)+perTopic*len(m.Topics))
	out = append(append(out, head...), noTopics[:len(noTopics)-1]...)
	for i := range m.Topics {
		text, err := m.Topics[i].encode(known)
		if err != nil {
			return nil, err
		}
		if i > 0 {
			out = append(out, ',')
		}
		out = append(append(out, "\n    "...), text...)
	}
	if len(known) > len(m.Topics) {
		maps.DeleteFunc(known, func(name string, _ topicText) bool { _, there := m.Find(name); return !there })
	}
	return append(append(out, "\n  ]"...), tail...), nil
}

func (t *Topic) encode(known TopicTexts) ([]byte, error) {
	if was, ok := known[t.Name]; ok && was.of == *t {
		return was.text, nil
	}
	b, err := json.MarshalIndent(t.stored(), "    ", "  ")
	if err == nil && known != nil {
		known[t.Name] = topicText{*t, b}
	}
	return b, err
}

// stored returns the topic as the file has it.
func (t *Topic) stored() topicJSON {
	partitions := t.Partitions
	switch {
	case t.Unproven: // 0 makes every opening count again
		partitions = 0
	case t.Former > 0:
		partitions = t.Former
	}
	return topicJSON{Name: t.Name, ID: encodeID(t.ID), Partitions: partitions, Foreign: t.Foreign, Compacted: t.Compacted, Tiered: t.Tiered, Lost: t.Lost, Config: encodeConfig(t.Config)}
}

// noSettings precedes a text of the program that looks like settings.
const noSettings = SettingsPrefix + "0}"

// joinExtra returns the field "extra": a line of settings, then the text of the program. They
// share a field because earlier releases refuse a manifest with fields that they do not know.
func joinExtra(settings, extra string) string {
	switch {
	case settings == "" && strings.HasPrefix(extra, SettingsPrefix):
		return noSettings + "\n" + extra
	case settings == "":
		return extra
	}
	return settings + "\n" + extra
}

// splitExtra is the inverse of joinExtra.
func splitExtra(field string) (settings, extra string) {
	settings, extra, found := strings.Cut(field, "\n")
	switch {
	case !found || !strings.HasPrefix(settings, SettingsPrefix):
		return "", field
	case settings == noSettings:
		return "", extra
	}
	return settings, extra
}

func encodeID(id checkpoint.TopicID) string {
	if id == (checkpoint.TopicID{}) {
		return ""
	}
	return id.String()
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
		IndexIntervalBytes: t.IndexIntervalBytes, Extra: joinExtra(t.Settings, t.extraWithCompaction()),
		Tiered: t.Tiered, TierPaused: t.TierPaused, LocalRetentionAge: encodeDuration(t.LocalRetentionAge), LocalRetentionBytes: t.LocalRetentionBytes,
	}
	if t.Durability != log.DurabilityDefault {
		c.Durability = t.Durability.String()
	}
	return c
}

// Write replaces the manifest of a directory that no store has open.
func (m *Manifest) Write(fsys vfs.FS, dir string) error {
	b, err := m.Encode(nil)
	if err == nil {
		err = vfs.Replace(m.FS(fsys), filepath.Join(dir, ManifestFile), b)
	}
	if err != nil {
		return fmt.Errorf("write the manifest: %w", err)
	}
	return nil
}
