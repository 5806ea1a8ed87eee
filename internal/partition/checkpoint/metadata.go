package checkpoint

import (
	"encoding/base64"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/storage"
)

// PartitionMetadataFile is the name of the file with the topic id in the directory of a
// partition.
const PartitionMetadataFile = layout.Metadata

// topicIDChars is the length of a topic id as text.
const topicIDChars = 22

// TopicID is the id of a topic. Zero means none.
type TopicID = storage.TopicID

// ParseTopicID parses the result of TopicID.String. The error wraps ErrFormat.
func ParseTopicID(s string) (TopicID, error) {
	var id TopicID
	var room [topicIDChars]byte
	if len(s) == topicIDChars {
		// The decoder skips line ends, and returns fewer bytes then.
		n, err := base64.RawURLEncoding.Strict().Decode(room[:], []byte(s))
		if err == nil && n == len(id) {
			copy(id[:], room[:n])
			return id, nil
		}
	}
	return id, &FormatError{Line: 1, Reason: excerpt(s) + " is not a topic id (22 characters of base64, URL alphabet)"}
}

// PartitionMetadata is the content of a partition.metadata file.
type PartitionMetadata struct {
	Version int32
	TopicID TopicID
}

// ReadPartitionMetadata decodes a partition.metadata file of any version from 0 on, like
// Kafka. It refuses an id of zeros. The error is a *FormatError.
func ReadPartitionMetadata(b []byte) (PartitionMetadata, error) {
	s := newLines(b)
	text, err := s.property("version")
	if err != nil {
		return PartitionMetadata{}, err
	}
	v, err := s.number("version", text, 32)
	if err != nil {
		return PartitionMetadata{}, err
	}
	text, err = s.property("topic_id")
	if err != nil {
		return PartitionMetadata{}, err
	}
	id, err := ParseTopicID(text)
	if err != nil {
		return PartitionMetadata{}, s.errorf("%s is not a topic id (22 characters of base64, URL alphabet)", excerpt(text))
	}
	if id == (TopicID{}) {
		return PartitionMetadata{}, s.errorf("the topic id is all zeros")
	}
	return PartitionMetadata{Version: int32(v), TopicID: id}, nil
}

// CheckPartitionMetadata returns a *FormatError if Kafka does not accept a partition.metadata file,
// though ReadPartitionMetadata may read it.
func CheckPartitionMetadata(b []byte) error {
	if _, err := ReadPartitionMetadata(b); err != nil {
		return err
	}
	if err := checkEncoding(b); err != nil {
		return err
	}
	s := newLines(b)
	for range 2 {
		if line, _ := s.next(); strings.TrimSpace(line) != line {
			return s.errorf("%s, which Kafka does not accept: remove the spaces", excerpt(line))
		}
	}
	return nil
}

// property reads the next line, which must be "name: value".
func (s *lines) property(name string) (string, error) {
	line, ok := s.next()
	if !ok {
		return "", s.errorf("the file ends before %q", name)
	}
	got, value, ok := strings.Cut(line, ":")
	trimmed := strings.TrimSpace(value)
	if !ok || strings.TrimSpace(got) != name || trimmed == "" || value[0] != ' ' && value[0] != '\t' {
		return "", s.errorf("want %q, got %s", name+": …", excerpt(line))
	}
	return trimmed, nil
}

// AppendPartitionMetadata appends the content of the file to dst. As in Kafka, the last
// line has no line end.
func AppendPartitionMetadata(dst []byte, m PartitionMetadata) []byte {
	dst = append(dst, "version: "...)
	dst = strconv.AppendInt(dst, int64(m.Version), 10)
	dst = append(dst, "\ntopic_id: "...)
	return append(dst, m.TopicID.String()...)
}
