package catalog

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"github.com/oncelog/oncelog/internal/invariant"
)

// topicTexts has the JSON of topics by name. Without it the cost of creating a topic would grow
// with the number of the others.
type topicTexts map[string]topicText

type topicText struct {
	of   manifestTopic
	text []byte
}

// noTopics is replaced by the topics.
const noTopics = "\"topics\": []"

// encode returns the contents of the file. It takes the texts of unchanged topics from known,
// and updates that; nil is allowed.
func (m *manifest) encode(known topicTexts) ([]byte, error) {
	file := manifestJSON{Version: manifestVersion, Topics: []topicJSON{}, Properties: m.properties, Checksum: checksum(nil)}
	if s := m.inUse; s.Journal || s.Mapped {
		file.Memory = &memoryJSON{Journal: s.Journal, Tail: s.Mapped, Durability: s.durability.String()}
		if s.Store != ([16]byte{}) {
			file.Memory.Store = hex.EncodeToString(s.Store[:])
		}
	}
	if m.ids != (idRange{}) {
		file.IDs = &idsJSON{m.ids.first, m.ids.end}
	}
	for _, d := range m.deletions {
		file.Deletions = append(file.Deletions, deletionJSON{Name: d.name, ID: encodeID(d.id), Partitions: d.partitions})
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
func (m *manifest) insertTopics(b []byte, known topicTexts) ([]byte, error) {
	if len(m.topics) == 0 {
		return b, nil
	}
	head, tail, found := bytes.Cut(b, []byte(noTopics))
	invariant.Check(found, "a manifest without topics: %s", b)
	const perTopic = 256 // a guess
	out := make([]byte, 0, len(b)+perTopic*len(m.topics))
	out = append(append(out, head...), noTopics[:len(noTopics)-1]...)
	for i := range m.topics {
		text, err := m.topics[i].encode(known)
		if err != nil {
			return nil, err
		}
		if i > 0 {
			out = append(out, ',')
		}
		out = append(append(out, "\n    "...), text...)
	}
	if len(known) > len(m.topics) {
		maps.DeleteFunc(known, func(name string, _ topicText) bool { _, there := m.find(name); return !there })
	}
	return append(append(out, "\n  ]"...), tail...), nil
}

func (t *manifestTopic) encode(known topicTexts) ([]byte, error) {
	if was, ok := known[t.name]; ok && was.of == *t {
		return was.text, nil
	}
	partitions := t.partitions
	switch {
	case t.unproven: // 0 makes every opening count again
		partitions = 0
	case t.former > 0:
		partitions = t.former
	}
	b, err := json.MarshalIndent(topicJSON{Name: t.name, ID: encodeID(t.id), Partitions: partitions,
		Foreign: t.foreign, Compacted: t.compacted, Lost: t.lost, Config: encodeConfig(t.config)}, "    ", "  ")
	if err == nil && known != nil {
		known[t.name] = topicText{*t, b}
	}
	return b, err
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
