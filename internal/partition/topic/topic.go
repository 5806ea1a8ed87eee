// Package topic has the names of topics and partitions, and of the directories in which
// Kafka stores partitions.
//
// All functions are safe for concurrent use.
package topic

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/internal/storage"
)

// Names of Kafka's internal topics in a log directory.
const (
	TransactionState = storage.TransactionState
	ConsumerOffsets  = storage.ConsumerOffsets
	ShareGroupState  = storage.ShareGroupState
	ClusterMetadata  = "__cluster_metadata"
)

// NameBytesMax is the length of the longest topic name that Kafka accepts.
const NameBytesMax = 249

// ErrInvalidName: Kafka does not accept the topic name.
var ErrInvalidName = errors.New("oncelog: invalid name")

// ErrNotPartition: the name is not that of a partition's directory.
var ErrNotPartition = errors.New("not the directory of a partition")

// Partition is one partition of a topic. It is comparable.
type Partition = storage.TopicPartition

// ParseDir parses the name of a partition's directory, which it splits at the last "-".
// It returns ErrNotPartition for directories that are pending deletion, stray or the
// target of a replica move ("-delete", "-stray", "-future"), for the cluster metadata
// log, and for all other names.
func ParseDir(name string) (Partition, error) {
	topic, digits, _ := strings.CutLast(name, "-")
	n, err := strconv.ParseInt(digits, 10, 32)
	if err != nil || n < 0 || strconv.FormatInt(n, 10) != digits {
		return Partition{}, fmt.Errorf("%w: %q", ErrNotPartition, name)
	}
	p := Partition{Topic: topic, Index: int32(n)}
	if p.Topic == ClusterMetadata || CheckName(p.Topic) != nil {
		return Partition{}, fmt.Errorf("%w: %q", ErrNotPartition, name)
	}
	return p, nil
}

// CheckName returns ErrInvalidName, with the reason, if Kafka does not accept name as a
// topic name.
func CheckName(name string) error {
	switch {
	case name == "":
		return fmt.Errorf("%w: it is empty", ErrInvalidName)
	case name == "." || name == "..":
		return fmt.Errorf("%w: %q", ErrInvalidName, name)
	case len(name) > NameBytesMax:
		return fmt.Errorf("%w: %d bytes, at most %d", ErrInvalidName, len(name), NameBytesMax)
	}
	for _, c := range name {
		ok := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '.' || c == '_' || c == '-'
		if !ok {
			return fmt.Errorf("%w: %q holds %q; letters, digits, '.', '_' and '-' are allowed", ErrInvalidName, name, c)
		}
	}
	return nil
}

// Collide reports whether two different names are equal in Kafka's metrics, where '.' and
// '_' are the same character. Kafka does not create a topic if its name collides with
// that of another.
func Collide(a, b string) bool {
	return a != b && strings.ReplaceAll(a, ".", "_") == strings.ReplaceAll(b, ".", "_")
}
