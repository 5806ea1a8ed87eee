package dump

import "github.com/oncelog/oncelog/internal/wire"

// The records of consumer groups with heartbeats (KIP-848), share groups (KIP-932) and
// Streams groups (KIP-1071), by the schemas of Kafka 4.4. Keys are of the classic encoding,
// values of the flexible one, all version 0. valueOf reads the values.

// memberKeyFields is the key of records about one member.
type memberKeyFields struct {
	Type     int16  `json:"type"`
	Group    string `json:"group"`
	MemberID string `json:"member_id"`
	Record   string `json:"record"` // name of the type
}

type expressionKeyFields struct {
	Type       int16  `json:"type"`
	Group      string `json:"group"`
	Expression string `json:"regular_expression"`
	Record     string `json:"record"`
}

func groupKey(b []byte) (any, error) {
	r := wire.Reader{Rest: b}
	k := groupKeyFields{Type: r.Int16(), Group: r.Text()}
	k.Record = offsetsRecordNames[k.Type]
	return k, r.End()
}

func memberKey(b []byte) (any, error) {
	r := wire.Reader{Rest: b}
	k := memberKeyFields{Type: r.Int16(), Group: r.Text(), MemberID: r.Text()}
	k.Record = offsetsRecordNames[k.Type]
	return k, r.End()
}

func expressionKey(b []byte) (any, error) {
	r := wire.Reader{Rest: b}
	k := expressionKeyFields{Type: r.Int16(), Group: r.Text(), Expression: r.Text()}
	k.Record = offsetsRecordNames[k.Type]
	return k, r.End()
}

// consumerGroupFields is the value of type 3.
type consumerGroupFields struct {
	Version      int16  `json:"version"`
	Epoch        int32  `json:"epoch"`
	MetadataHash *int64 `json:"metadata_hash,omitempty" tag:"0"`
}

// groupPartitionsFields is the value of types 4, 9 and 18.
type groupPartitionsFields struct {
	Version int16                 `json:"version"`
	Topics  []topicMetadataFields `json:"topics"`
}

type topicMetadataFields struct {
	TopicID       uuidText                  `json:"topic_id"`
	Topic         string                    `json:"topic"`
	NumPartitions int32                     `json:"num_partitions"`
	Partitions    []partitionMetadataFields `json:"partitions"`
}

type partitionMetadataFields struct {
	Partition int32    `json:"partition"`
	Racks     []string `json:"racks"`
}

// memberFields is the value of type 5.
type memberFields struct {
	Version            int16                  `json:"version"`
	InstanceID         *string                `json:"instance_id"`
	RackID             *string                `json:"rack_id"`
	ClientID           string                 `json:"client_id"`
	ClientHost         string                 `json:"client_host"`
	Topics             []string               `json:"subscribed_topics"`
	Expression         *string                `json:"subscribed_regular_expression"`
	RebalanceTimeoutMs int32                  `json:"rebalance_timeout_ms"`
	ServerAssignor     *string                `json:"server_assignor"`
	Classic            *classicProtocolFields `json:"classic" tag:"0"` // null unless it joined by the classic protocol
}

type classicProtocolFields struct {
	SessionTimeoutMs int32            `json:"session_timeout_ms"`
	Protocols        []protocolFields `json:"protocols"`
}

type protocolFields struct {
	Name     string   `json:"name"`
	Metadata hexBytes `json:"metadata"`
}

// targetFields is the value of types 6, 12 and 20.
type targetFields struct {
	Version         int16  `json:"version"`
	AssignmentEpoch int32  `json:"assignment_epoch"`
	AssignedMs      *int64 `json:"assigned_ms,omitempty" tag:"0"` // since Kafka 4.2
}

type idPartitionsFields struct {
	TopicID    uuidText `json:"topic_id"`
	Partitions []int32  `json:"partitions"`
}

// targetMemberFields is the value of types 7 and 13.
type targetMemberFields struct {
	Version    int16                `json:"version"`
	Partitions []idPartitionsFields `json:"partitions"`
}

// currentAssignmentFields is the value of type 8.
type currentAssignmentFields struct {
	Version             int16                `json:"version"`
	MemberEpoch         int32                `json:"member_epoch"`
	PreviousMemberEpoch int32                `json:"previous_member_epoch"`
	State               int8                 `json:"state"`
	Assigned            []idPartitionsFields `json:"assigned_partitions"`
	PendingRevocation   []idPartitionsFields `json:"partitions_pending_revocation"`
}

// expressionFields is the value of type 16.
type expressionFields struct {
	Version      int16    `json:"version"`
	Topics       []string `json:"topics"`
	TopicVersion int64    `json:"topics_version"`
	ResolvedMs   int64    `json:"resolved_ms"`
}

// epochFields is the value of types 11 and 17.
type epochFields struct {
	Version      int16 `json:"version"`
	Epoch        int32 `json:"epoch"`
	MetadataHash int64 `json:"metadata_hash"`
	// ValidatedTopologyEpoch is for Streams groups. Their other tagged fields have the
	// configuration, and are skipped.
	ValidatedTopologyEpoch *int32 `json:"validated_topology_epoch,omitempty" tag:"0"`
}

// shareMemberFields is the value of type 10.
type shareMemberFields struct {
	Version    int16    `json:"version"`
	RackID     *string  `json:"rack_id"`
	ClientID   string   `json:"client_id"`
	ClientHost string   `json:"client_host"`
	Topics     []string `json:"subscribed_topics"`
}

// shareAssignmentFields is the value of type 14.
type shareAssignmentFields struct {
	Version             int16                `json:"version"`
	MemberEpoch         int32                `json:"member_epoch"`
	PreviousMemberEpoch int32                `json:"previous_member_epoch"`
	State               int8                 `json:"state"`
	Assigned            []idPartitionsFields `json:"assigned_partitions"`
}

// shareStateFields is the value of type 15.
type shareStateFields struct {
	Version      int16              `json:"version"`
	Initializing []shareTopicFields `json:"initializing_topics"`
	Initialized  []shareTopicFields `json:"initialized_topics"`
	Deleting     []topicNameFields  `json:"deleting_topics"`
}

type shareTopicFields struct {
	TopicID    uuidText `json:"topic_id"`
	Topic      string   `json:"topic"`
	Partitions []int32  `json:"partitions,omitempty"`
}

type topicNameFields struct {
	TopicID uuidText `json:"topic_id"`
	Topic   string   `json:"topic"`
}

// streamsMemberFields is the value of type 19.
type streamsMemberFields struct {
	Version            int16             `json:"version"`
	InstanceID         *string           `json:"instance_id"`
	RackID             *string           `json:"rack_id"`
	ClientID           string            `json:"client_id"`
	ClientHost         string            `json:"client_host"`
	RebalanceTimeoutMs int32             `json:"rebalance_timeout_ms"`
	TopologyEpoch      int32             `json:"topology_epoch"`
	ProcessID          string            `json:"process_id"`
	Endpoint           *endpointFields   `json:"user_endpoint"`
	Tags               map[string]string `json:"client_tags"`
}

type endpointFields struct {
	Host string `json:"host"`
	Port uint16 `json:"port"`
}

// tasksFields are the tasks of one part of a topology.
type tasksFields struct {
	Subtopology string  `json:"subtopology"`
	Partitions  []int32 `json:"partitions"`
}

// streamsTargetFields is the value of type 21.
type streamsTargetFields struct {
	Version int16         `json:"version"`
	Active  []tasksFields `json:"active_tasks"`
	Standby []tasksFields `json:"standby_tasks"`
	Warmup  []tasksFields `json:"warmup_tasks"`
}

// streamsAssignmentFields is the value of type 22.
type streamsAssignmentFields struct {
	Version             int16         `json:"version"`
	MemberEpoch         int32         `json:"member_epoch"`
	PreviousMemberEpoch int32         `json:"previous_member_epoch"`
	State               int8          `json:"state"`
	Active              []tasksFields `json:"active_tasks"`
	Standby             []tasksFields `json:"standby_tasks"`
	Warmup              []tasksFields `json:"warmup_tasks"`
	ActiveRevoked       []tasksFields `json:"active_tasks_pending_revocation"`
	StandbyRevoked      []tasksFields `json:"standby_tasks_pending_revocation"`
	WarmupRevoked       []tasksFields `json:"warmup_tasks_pending_revocation"`
}

// topologyFields is the value of type 23: the subtopologies with their source topics.
type topologyFields struct {
	Version       int16               `json:"version"`
	Epoch         int32               `json:"epoch"`
	Subtopologies []subtopologyFields `json:"subtopologies"`
}

type subtopologyFields struct {
	Subtopology       string                     `json:"subtopology"`
	Topics            []string                   `json:"source_topics"`
	Expressions       []string                   `json:"source_topic_regular_expressions"`
	Changelogs        []madeTopicFields          `json:"state_changelog_topics"`
	RepartitionSinks  []string                   `json:"repartition_sink_topics"`
	Repartitions      []madeTopicFields          `json:"repartition_source_topics"`
	CopartitionGroups counted[copartitionFields] `json:"copartition_groups"`
}

type madeTopicFields struct {
	Topic             string            `json:"topic"`
	Partitions        int32             `json:"partitions"`
	ReplicationFactor int16             `json:"replication_factor"`
	Config            map[string]string `json:"config"`
}

// copartitionFields are indexes into the topic lists of a subtopology.
type copartitionFields struct{ Topics, Expressions, Repartitions []int16 }
