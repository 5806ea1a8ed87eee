package statetopic

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// The causes of a *topic.StateError that are not errors of a partition.
var (
	errAbsent   = errors.New("it does not lie here; use the directory that has it (another of the broker's log.dirs, or another broker's), or move it here")
	errUnproven = errors.New("a part of the topic lies here, which does not show how many partitions there are; use a directory that has all of them, or " + nameMetadata)
	errAssumed  = errors.New("a few records are all that shows how many partitions there are, and others may lie elsewhere; " + nameMetadata)
	errNowhere  = errors.New("this is a directory of a Kafka node and has no partition of the topic, which may lie elsewhere; " +
		"use the directory that has it, or " + nameMetadata + ". If the cluster never had the topic, make it here with Store.CreateTopic")
)

// nameMetadata says what shows which topics a cluster has.
const nameMetadata = "name the directory with __cluster_metadata-0 too (Kafka's metadata.log.dir; in a program Options.MetadataDir)"

// Topic describes which partitions of a state topic are present in the directories of a
// store. A broker may have several directories, and a cluster several brokers, so that the
// records of an id may be in a partition that is absent.
type Topic struct {
	Name   string
	Exists bool    // at least one partition is or was present
	Node   bool    // a directory belongs to a Kafka node, so others may have partitions
	Total  int32   // number of partitions, with the absent ones; 0: not known
	Here   []int32 // partitions that are present, ascending
	// Assumed is set if little evidence supports Total: it holds if the directories are all
	// that a broker has.
	Assumed bool
}

// placed returns nil if the partition of every id is known. Errors: those of PartitionOf.
func (t *Topic) placed() error {
	switch {
	case !t.Exists && t.Node:
		return &topic.StateError{Topic: t.Name, Partition: -1, Err: errNowhere}
	case !t.Exists:
		return fmt.Errorf("%w: %s", topic.ErrUnknownPartition, t.Name)
	case t.Total == 0:
		return &topic.StateError{Topic: t.Name, Partition: -1, Err: errUnproven}
	}
	return nil
}

// PartitionOf returns the partition for the records of an id, which may be absent.
//
// Errors: topic.ErrUnknownPartition if the topic does not exist, so that no id has records;
// a *topic.StateError if it is not known whether it exists, or how many partitions it has.
func (t *Topic) PartitionOf(id string) (topic.Partition, error) {
	if err := t.placed(); err != nil {
		return topic.Partition{}, NameID(err, id)
	}
	return topic.Partition{Topic: t.Name, Index: int32(PartitionOf(id, int(t.Total)))}, nil
}

// Doubt returns a *topic.StateError if Total is assumed, and nil otherwise.
func (t *Topic) Doubt() error {
	if !t.Assumed {
		return nil
	}
	return &topic.StateError{Topic: t.Name, Partition: -1, Err: errAssumed}
}

// Complete returns nil if all partitions are present, or the topic does not exist. Otherwise
// it returns a *topic.StateError that names the first absent partition.
func (t *Topic) Complete() error {
	err := t.placed()
	if errors.Is(err, topic.ErrUnknownPartition) {
		return nil
	}
	if err != nil || len(t.Here) >= int(t.Total) {
		return err
	}
	first := int32(0)
	for int(first) < len(t.Here) && t.Here[first] == first {
		first++
	}
	err = errAbsent
	if n := int(t.Total) - len(t.Here); n > 1 {
		err = fmt.Errorf("%d of %d partitions are absent, this is the first: %w", n, t.Total, errAbsent)
	}
	return &topic.StateError{Topic: t.Name, Partition: first, Err: err}
}

// LogError returns the error of opening a partition as a *topic.StateError, which says what
// to do. log.ErrClosed stays as it is.
func LogError(tp topic.Partition, err error) error {
	switch {
	case err == nil || errors.Is(err, log.ErrClosed):
		return err
	case errors.Is(err, topic.ErrUnknownPartition):
		err = errAbsent
	}
	return &topic.StateError{Topic: tp.Topic, Partition: tp.Index, Err: err}
}

// NameID adds the id that was asked for to a *topic.StateError. It returns err.
func NameID(err error, id string) error {
	if e, ok := errors.AsType[*topic.StateError](err); ok {
		e.ID = id
	}
	return err
}
