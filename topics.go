package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
	"github.com/oncelog/oncelog/internal/tier/manager"
	"github.com/oncelog/oncelog/log/storage"
)

// TopicConfig is the configuration of a topic. It is stored in the data directory. The zero value
// is a topic with one partition and the store's defaults, which keeps all records.
type TopicConfig struct {
	// Partitions is the partition count of a new topic. The default is 1.
	Partitions int
	// Durability selects when an append is acknowledged. The default is the store's mode.
	Durability Durability
	// Cleanup selects how records are removed (cleanup.policy in Kafka). By default none are.
	Cleanup Cleanup
	// RetentionAge and RetentionBytes limit the age of records and the size of each partition, if
	// Cleanup has CleanupDelete (retention.ms and retention.bytes). By default there is no limit.
	RetentionAge   time.Duration
	RetentionBytes int64
	// SegmentBytes is the maximum size of a segment, and therefore of an append. The default is the
	// store's size.
	SegmentBytes int64
	// SegmentAge is the age at which the active segment is replaced. The default is 7 days.
	SegmentAge time.Duration
	// BatchBytesMax is the size of the largest batch that a client may append. It must not exceed
	// SegmentBytes. The default is 1 MiB plus 12 bytes, or SegmentBytes if that is less.
	BatchBytesMax int
	// Timestamps is batch.CreateTime or batch.LogAppendTime.
	Timestamps batch.TimestampType
	// TimestampBeforeMax and TimestampAfterMax limit how far a record's timestamp may lie before and
	// after the store's clock. By default there is no limit.
	TimestampBeforeMax time.Duration
	TimestampAfterMax  time.Duration
	// IndexIntervalBytes is the number of log bytes between two index entries. The default is 4096.
	IndexIntervalBytes int
	// Extra is text for your program. The store keeps it with the topic, and does not interpret it.
	Extra string
	// Settings records which values were set by Kafka's names, through the broker or on a Kafka
	// node. Leave it unchanged, or clear it so that all other fields are treated as set.
	Settings string

	// TombstoneAge is how long a tombstone stays after the first compaction that keeps it, if Cleanup
	// has CleanupCompact (delete.retention.ms). The default is 24 hours.
	TombstoneAge time.Duration
	// CompactionLagMin protects a segment from compaction while it has a record younger than this
	// (min.compaction.lag.ms). By default no segment is protected.
	CompactionLagMin time.Duration
	// CompactionLagMax makes compaction due when a record is older than this, even in the active
	// segment (max.compaction.lag.ms). By default there is no limit.
	CompactionLagMax time.Duration
	// DirtyRatioMin makes compaction due when more than this fraction of the bytes has not been
	// compacted yet (min.cleanable.dirty.ratio). The default is 0.5.
	DirtyRatioMin float64

	// Tiered uploads sealed segments to the store's bucket. The next three fields apply only with it.
	Tiered bool
	// LocalRetentionAge is the age at which an uploaded segment is removed from the disk. The default
	// is RetentionAge.
	LocalRetentionAge time.Duration
	// LocalRetentionBytes is the size of a partition on the disk above which uploaded segments are
	// removed from the disk. The default is RetentionBytes.
	LocalRetentionBytes int64
	// TierPaused stops uploads. The bucket keeps the segments that it has.
	TierPaused bool
	// TierDeleteOnDisable allows a change to turn Tiered off, which deletes the records that are only
	// in the bucket. This field is not stored.
	TierDeleteOnDisable bool
}

// Validate returns nil, or an ErrInvalidConfig that names the invalid field and its valid
// values.
func (c TopicConfig) Validate() error { return catalog.TopicConfig(c).Validate() }

// TopicInfo describes a topic.
type TopicInfo struct {
	Name string
	ID   TopicID // zero if the topic has none
	// Partitions are those in this directory, ascending. A topic that Kafka created may
	// have others elsewhere.
	Partitions []int32
	Total      int         // partitions of the topic, including those elsewhere; 0: unknown
	Config     TopicConfig // zero if none is stored
	Stored     bool        // a configuration is stored
	Foreign    bool        // the topic was found in the directory, not created here
}

// MemoryID returns the id of the topic in journal and write buffer: its ID, or one derived from
// its name if it has none.
func (t *TopicInfo) MemoryID() [16]byte {
	return (&catalog.TopicInfo{Name: t.Name, ID: t.ID}).MemoryID()
}

// Cleanup returns what may be removed from the topic. It returns false if that is not known,
// because the topic was found in the directory without its configuration; then nothing is removed.
func (t *TopicInfo) Cleanup() (policy Cleanup, known bool) {
	return topicconfig.Cleanup(&catalog.TopicInfo{Name: t.Name, Config: catalog.TopicConfig(t.Config), Stored: t.Stored, Foreign: t.Foreign})
}

// topicInfo converts the catalog's description of a topic.
func topicInfo(t catalog.TopicInfo) TopicInfo {
	return TopicInfo{Name: t.Name, ID: t.ID, Partitions: t.Partitions, Total: t.Total,
		Config: TopicConfig(t.Config), Stored: t.Stored, Foreign: t.Foreign}
}

// CreateTopic creates a topic. When it returns, the topic is durable and empty, and accepts appends.
//
// It returns ErrInvalidTopicName, ErrInvalidConfig, ErrTopicExists, ErrInternalTopic (internal topics
// have one partition), ErrNoSpace, ErrReadOnly, ErrClosed, and the errors of the file system.
//
// ErrOutcomeUnknown means that the store's list of topics, the manifest, could not be written. The
// store writes it again immediately, and then every second. If it crashes before that succeeds, the
// empty topic may exist afterwards. The same applies to the other methods that change topics.
func (s *Store) CreateTopic(ctx context.Context, name string, c TopicConfig) error {
	if err := cmp.Or(s.leads(), mayCreate(s.catalog, name)); err != nil {
		return err
	}
	if err := s.participants.raise(ctx, c.Durability); err != nil {
		return err
	}
	if err := wait.Lock(ctx, &s.topicsMu); err != nil {
		return err
	}
	defer s.topicsMu.Unlock()
	if name == storage.TierState { // a program may only replace one whose directory is lost
		if s.catalog.Total(name) == 0 {
			return fmt.Errorf("%w: the store creates %s when it gets a bucket", ErrInternalTopic, name)
		}
		return s.catalog.CreateTopic(ctx, name, manager.StateConfig)
	}
	if s.catalog.Total(name) == 0 { // DeleteTopic may have been interrupted by a crash before that
		if err := s.forgetOffsets(ctx, name); err != nil {
			return fmt.Errorf("create topic %q: %w", name, err)
		}
	}
	config, err := s.settled(name, c)
	if err != nil {
		return err
	}
	return s.catalog.CreateTopic(ctx, name, config)
}

// CreateStateTopic creates __consumer_offsets or __transaction_state as the first commit or
// transaction would, unless it exists. It is for brokers, whose clients may ask for them earlier.
//
// Errors: ErrInvalidTopicName for other topics; a *StateError if it may exist in another
// directory; those of CreateTopic.
func (s *Store) CreateStateTopic(ctx context.Context, name string) error {
	if err := s.leads(); err != nil {
		return err
	}
	if !(TopicPartition{Topic: name}).Internal() {
		return fmt.Errorf("%w: %q is no state topic", ErrInvalidTopicName, name)
	}
	if _, err := s.catalog.StatePartitionOf(name, ""); !errors.Is(err, ErrUnknownPartition) || name == storage.TierState {
		return err
	}
	return s.participants.Create(ctx, name)
}

// AlterTopic replaces the configuration of a topic, also of one that Kafka created. It applies
// when AlterTopic returns. A new durability level applies to appends that begin afterwards.
// State topics keep at least the strongest level of any topic. Errors: ErrUnknownPartition,
// ErrInvalidConfig, those of CreateTopic.
func (s *Store) AlterTopic(ctx context.Context, name string, c TopicConfig) error {
	if err := wait.Lock(ctx, &s.topicsMu); err != nil {
		return err
	}
	defer s.topicsMu.Unlock()
	return s.alterLocked(ctx, name, c)
}

func (s *Store) alterLocked(ctx context.Context, name string, c TopicConfig) error {
	if err := s.leads(); err != nil {
		return err
	}
	if err := s.participants.raise(ctx, c.Durability); err != nil {
		return err
	}
	config, err := s.settled(name, c)
	if err != nil {
		return err
	}
	if err := s.catalog.AlterTopic(ctx, name, config); err != nil {
		return err
	}
	if turnsTieringOff(config) {
		s.tier.manager.RecordTurnOff(ctx, name)
	}
	return nil
}

// turnsTieringOff reports whether a new configuration deletes the records that only the bucket has.
func turnsTieringOff(c catalog.TopicConfig) bool {
	return !c.Tiered && c.TierDeleteOnDisable
}

// AddPartitions increases the number of partitions of a topic to total. Errors:
// ErrUnknownPartition, ErrInvalidConfig if it has that many already, ErrInternalTopic, those of
// CreateTopic.
func (s *Store) AddPartitions(ctx context.Context, name string, total int) error {
	if err := s.leads(); err != nil {
		return err
	}
	return s.catalog.AddPartitions(ctx, name, total)
}

// deletedMax is how many names of deleted topics are kept before those without an ongoing
// transaction are removed.
const deletedMax = 100

// DeleteTopic deletes a topic with its records, its producers and the progress of groups and
// queues in it. When it returns, that is durable. Waiting fetches return
// ErrUnknownPartition. A new topic with the same name starts empty, and no group has an offset
// in it. Errors: ErrUnknownPartition, ErrInternalTopic, those of CreateTopic.
func (s *Store) DeleteTopic(ctx context.Context, name string) error {
	if err := s.leads(); err != nil {
		return err
	}
	id, err := s.deleteTopic(ctx, name)
	s.producers.followPartitions()
	if err == nil { // without topicsMu: it waits for writers of dead letters, which may create their topic
		s.shares.TopicDeleted(ctx, id)
	}
	return err
}

// deleteTopic deletes a topic and its committed offsets, and returns its id.
func (s *Store) deleteTopic(ctx context.Context, name string) (TopicID, error) {
	if err := wait.Lock(ctx, &s.topicsMu); err != nil {
		return TopicID{}, err
	}
	defer s.topicsMu.Unlock()
	if len(s.catalog.Deleted()) > deletedMax {
		_ = s.participants.forgetDeleted(ctx, s.transactions) // they only use space
	}
	deleted, _ := s.catalog.Topic(name)
	if err := s.tier.manager.DeleteTopic(ctx, name); err != nil {
		return TopicID{}, err
	}
	s.participants.deleted.Store(name, nil)
	_ = s.forgetOffsets(ctx, name) // CreateTopic tries again
	return deleted.ID, nil
}

// forgetOffsets removes the offsets that groups committed for a topic that does not exist:
// readers of a new topic with the same name would skip records. It returns an error if it finds
// offsets and cannot remove them. An unreadable partition of __consumer_offsets is no error,
// because it would prevent the creation of all topics.
func (s *Store) forgetOffsets(ctx context.Context, name string) error {
	_, err := s.groups.offsets.DeleteTopic(ctx, name)
	if errors.Is(err, offsets.ErrTopicRemains) {
		return err
	}
	return nil
}

// Topics returns all topics ordered by name. After Close it returns the last ones.
func (s *Store) Topics() []TopicInfo {
	topics := s.catalog.Topics()
	list := make([]TopicInfo, len(topics))
	for i := range topics {
		list[i] = topicInfo(topics[i])
	}
	return list
}

// Topic describes one topic. Unlike Topics it does not look at the others.
//
// Errors: ErrUnknownPartition.
func (s *Store) Topic(name string) (TopicInfo, error) {
	t, found := s.catalog.Topic(name)
	if !found {
		return TopicInfo{}, fmt.Errorf("%w: there is no topic %q", ErrUnknownPartition, name)
	}
	return topicInfo(t), nil
}

// TopicConfig returns the Config of Topic, and reports whether the topic exists. It allocates nothing.
func (s *Store) TopicConfig(name string) (TopicConfig, bool) {
	config, found := s.catalog.TopicConfig(name)
	return TopicConfig(config), found
}

// TopicName returns the name of the topic with an id. Clients of Kafka name topics by their
// id in newer versions of some requests.
//
// Errors: ErrUnknownPartition.
func (s *Store) TopicName(id TopicID) (string, error) {
	name := s.catalog.TopicName(id)
	if name == "" {
		return "", fmt.Errorf("%w: there is no topic with the id %s", ErrUnknownPartition, id)
	}
	return name, nil
}

// ChangeTopic changes some of the configuration of a topic. The function change modifies the
// present one, and no other change comes in between. If it returns an error, ChangeTopic
// returns that and changes nothing. It must not call methods of the store that change topics.
//
// Errors: as AlterTopic.
func (s *Store) ChangeTopic(ctx context.Context, name string, change func(*TopicConfig) error) error {
	if err := s.leads(); err != nil {
		return err
	}
	if err := wait.Lock(ctx, &s.topicsMu); err != nil {
		return err
	}
	defer s.topicsMu.Unlock()
	t, err := s.Topic(name)
	if err != nil {
		return err
	}
	if err := change(&t.Config); err != nil {
		return err
	}
	return s.alterLocked(ctx, name, t.Config)
}

// CheckTopicName returns an ErrInvalidTopicName if there can be no topic of that name.
func CheckTopicName(name string) error { return topic.CheckName(name) }
