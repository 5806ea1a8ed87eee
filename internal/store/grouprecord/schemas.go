package grouprecord

// These are the values of consumer groups (KIP-848), share groups (KIP-932) and Streams groups
// (KIP-1071), as in Kafka 4.4. The structs define the stored format, by the rules in value.go. Their
// JSON names are the output of the dump command, and must not change.

// ConsumerGroup is the value of type 3.
type ConsumerGroup struct {
	Version      int16  `json:"version"`
	Epoch        int32  `json:"epoch"`
	MetadataHash *int64 `json:"metadata_hash,omitempty" tag:"0"`
}

// GroupPartitions is the value of types 4, 9 and 18.
type GroupPartitions struct {
	Version int16           `json:"version"`
	Topics  []TopicMetadata `json:"topics"`
}

// TopicMetadata describes a topic that a group subscribes to.
type TopicMetadata struct {
	TopicID       TopicID             `json:"topic_id"`
	Topic         string              `json:"topic"`
	NumPartitions int32               `json:"num_partitions"`
	Partitions    []PartitionMetadata `json:"partitions"`
}

// PartitionMetadata has the racks of a partition.
type PartitionMetadata struct {
	Partition int32    `json:"partition"`
	Racks     []string `json:"racks"`
}

// ConsumerMember is the value of type 5.
type ConsumerMember struct {
	Version            int16             `json:"version"`
	InstanceID         *string           `json:"instance_id"`
	RackID             *string           `json:"rack_id"`
	ClientID           string            `json:"client_id"`
	ClientHost         string            `json:"client_host"`
	Topics             []string          `json:"subscribed_topics"`
	Regex              *string           `json:"subscribed_regular_expression"`
	RebalanceTimeoutMs int32             `json:"rebalance_timeout_ms"`
	ServerAssignor     *string           `json:"server_assignor"`
	Classic            *ClassicProtocols `json:"classic" tag:"0"`
}

// ClassicProtocols describes a member that joined a consumer group with JoinGroup.
type ClassicProtocols struct {
	SessionTimeoutMs int32      `json:"session_timeout_ms"`
	Protocols        []Protocol `json:"protocols"`
}

// Protocol is an assignor that a classic member supports, with its subscription.
type Protocol struct {
	Name     string `json:"name"`
	Metadata Bytes  `json:"metadata"`
}

// TargetEpoch is the value of types 6, 12 and 20.
type TargetEpoch struct {
	Version         int16  `json:"version"`
	AssignmentEpoch int32  `json:"assignment_epoch"`
	AssignedMs      *int64 `json:"assigned_ms,omitempty" tag:"0"` // since Kafka 4.2
}

// TopicPartitions lists partitions of one topic.
type TopicPartitions struct {
	TopicID    TopicID `json:"topic_id"`
	Partitions []int32 `json:"partitions"`
}

// Target is the value of types 7 and 13.
type Target struct {
	Version    int16             `json:"version"`
	Partitions []TopicPartitions `json:"partitions"`
}

// ConsumerAssignment is the value of type 8.
type ConsumerAssignment struct {
	Version             int16                `json:"version"`
	MemberEpoch         int32                `json:"member_epoch"`
	PreviousMemberEpoch int32                `json:"previous_member_epoch"`
	State               int8                 `json:"state"`
	Assigned            []AssignedPartitions `json:"assigned_partitions"`
	PendingRevocation   []AssignedPartitions `json:"partitions_pending_revocation"`
}

// AssignedPartitions lists the partitions of one topic that a member owns.
type AssignedPartitions struct {
	TopicID    TopicID `json:"topic_id"`
	Partitions []int32 `json:"partitions"`
	// Epochs has the member epoch in which each partition was assigned. Kafka reads it since 4.2.
	Epochs []int32 `json:"-" tag:"0"`
}

// ResolvedRegex is the value of type 16.
type ResolvedRegex struct {
	Version      int16    `json:"version"`
	Topics       []string `json:"topics"`
	TopicVersion int64    `json:"topics_version"`
	ResolvedMs   int64    `json:"resolved_ms"`
}

// GroupEpoch is the value of types 11 and 17.
type GroupEpoch struct {
	Version      int16 `json:"version"`
	Epoch        int32 `json:"epoch"`
	MetadataHash int64 `json:"metadata_hash"`
	// ValidatedTopologyEpoch is for Streams groups. Their other tagged fields have the
	// configuration, and are skipped.
	ValidatedTopologyEpoch *int32 `json:"validated_topology_epoch,omitempty" tag:"0"`
}

// ShareMember is the value of type 10.
type ShareMember struct {
	Version    int16    `json:"version"`
	RackID     *string  `json:"rack_id"`
	ClientID   string   `json:"client_id"`
	ClientHost string   `json:"client_host"`
	Topics     []string `json:"subscribed_topics"`
}

// ShareAssignment is the value of type 14.
type ShareAssignment struct {
	Version             int16             `json:"version"`
	MemberEpoch         int32             `json:"member_epoch"`
	PreviousMemberEpoch int32             `json:"previous_member_epoch"`
	State               int8              `json:"state"`
	Assigned            []TopicPartitions `json:"assigned_partitions"`
}

// ShareState is the value of type 15.
type ShareState struct {
	Version      int16        `json:"version"`
	Initializing []ShareTopic `json:"initializing_topics"`
	Initialized  []ShareTopic `json:"initialized_topics"`
	Deleting     []NamedTopic `json:"deleting_topics"`
}

// ShareTopic lists the partitions of one topic that have share state.
type ShareTopic struct {
	TopicID    TopicID `json:"topic_id"`
	Topic      string  `json:"topic"`
	Partitions []int32 `json:"partitions,omitempty"`
}

// NamedTopic is a topic with its id and name.
type NamedTopic struct {
	TopicID TopicID `json:"topic_id"`
	Topic   string  `json:"topic"`
}

// StreamsMember is the value of type 19.
type StreamsMember struct {
	Version            int16             `json:"version"`
	InstanceID         *string           `json:"instance_id"`
	RackID             *string           `json:"rack_id"`
	ClientID           string            `json:"client_id"`
	ClientHost         string            `json:"client_host"`
	RebalanceTimeoutMs int32             `json:"rebalance_timeout_ms"`
	TopologyEpoch      int32             `json:"topology_epoch"`
	ProcessID          string            `json:"process_id"`
	Endpoint           *Endpoint         `json:"user_endpoint"`
	Tags               map[string]string `json:"client_tags"`
}

// Endpoint is the address at which a Streams member answers queries.
type Endpoint struct {
	Host string `json:"host"`
	Port uint16 `json:"port"`
}

// Tasks are the tasks of one part of a topology.
type Tasks struct {
	Subtopology string  `json:"subtopology"`
	Partitions  []int32 `json:"partitions"`
}

// StreamsTarget is the value of type 21.
type StreamsTarget struct {
	Version int16   `json:"version"`
	Active  []Tasks `json:"active_tasks"`
	Standby []Tasks `json:"standby_tasks"`
	Warmup  []Tasks `json:"warmup_tasks"`
}

// StreamsAssignment is the value of type 22.
type StreamsAssignment struct {
	Version             int16   `json:"version"`
	MemberEpoch         int32   `json:"member_epoch"`
	PreviousMemberEpoch int32   `json:"previous_member_epoch"`
	State               int8    `json:"state"`
	Active              []Tasks `json:"active_tasks"`
	Standby             []Tasks `json:"standby_tasks"`
	Warmup              []Tasks `json:"warmup_tasks"`
	ActiveRevoked       []Tasks `json:"active_tasks_pending_revocation"`
	StandbyRevoked      []Tasks `json:"standby_tasks_pending_revocation"`
	WarmupRevoked       []Tasks `json:"warmup_tasks_pending_revocation"`
}

// Topology is the value of type 23: the subtopologies with their source topics.
type Topology struct {
	Version       int16         `json:"version"`
	Epoch         int32         `json:"epoch"`
	Subtopologies []Subtopology `json:"subtopologies"`
}

// Subtopology is one part of a topology.
type Subtopology struct {
	Subtopology       string               `json:"subtopology"`
	Topics            []string             `json:"source_topics"`
	Expressions       []string             `json:"source_topic_regular_expressions"`
	Changelogs        []InternalTopic      `json:"state_changelog_topics"`
	RepartitionSinks  []string             `json:"repartition_sink_topics"`
	Repartitions      []InternalTopic      `json:"repartition_source_topics"`
	CopartitionGroups Counted[Copartition] `json:"copartition_groups"`
}

// InternalTopic is a changelog or repartition topic of a Streams application.
type InternalTopic struct {
	Topic             string            `json:"topic"`
	Partitions        int32             `json:"partitions"`
	ReplicationFactor int16             `json:"replication_factor"`
	Config            map[string]string `json:"config"`
}

// Copartition has indexes into the topic lists of a subtopology.
type Copartition struct{ Topics, Expressions, Repartitions []int16 }
