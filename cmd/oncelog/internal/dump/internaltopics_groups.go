package dump

import (
	"cmp"
	"errors"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/basics/wire"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
)

// The types in this file are the JSON form of the records in __consumer_offsets. Package grouprecord
// decodes them.

// groupKeyFields is a key. Each type of record has only some of the pointers.
type groupKeyFields struct {
	Type      int16   `json:"type"`
	Group     string  `json:"group"`
	Topic     *string `json:"topic,omitempty"`
	Partition *int32  `json:"partition,omitempty"`
	MemberID  *string `json:"member_id,omitempty"`
	Regex     *string `json:"regular_expression,omitempty"`
	Record    string  `json:"record"` // the name of the type
}

func groupKey(b []byte) (any, error) {
	k, _, err := grouprecord.ReadKey(b)
	if err := printedError(k.Type, err); err != nil {
		return nil, err
	}
	f := groupKeyFields{Type: int16(k.Type), Group: string(k.Group), Record: k.Type.Name()}
	switch {
	case k.Type.IsOffset():
		f.Topic, f.Partition = new(string(k.Topic)), &k.Partition
	case k.Type == grouprecord.TypeConsumerRegex:
		f.Regex = new(string(k.Name()))
	case k.Type.HasName():
		f.MemberID = new(string(k.Name()))
	}
	return f, nil
}

func groupValue(t grouprecord.Type, b []byte) (any, error) {
	switch {
	case t.IsOffset():
		return offsetValue(b)
	case t == grouprecord.TypeClassic:
		return classicGroupValue(b)
	}
	v, err := grouprecord.ReadValue(t, b)
	return v, printedError(t, err)
}

// printedError returns the error that the output shows for a key or value of type t. Offsets and
// classic groups are reported like the records of the transaction log: extra bytes after the last field
// are ignored, and all other faults have the same text.
func printedError(t grouprecord.Type, err error) error {
	switch {
	case err == nil:
		return nil
	case !t.IsOffset() && t != grouprecord.TypeClassic:
		return cmp.Or(errors.Unwrap(err), err) // The output already shows whether it is a key or a value.
	case errors.Is(err, wire.ErrLeft):
		return nil
	}
	return kbin.ErrNotEnoughData
}

// offsetValueFields is the value of a committed offset.
type offsetValueFields struct {
	Version     int16                        `json:"version"`
	Offset      int64                        `json:"offset"`
	LeaderEpoch *int32                       `json:"leader_epoch,omitempty"` // from version 3 on
	Metadata    string                       `json:"metadata"`
	CommitMs    int64                        `json:"commit_ms"`
	ExpireMs    *int64                       `json:"expire_ms,omitempty"` // version 1
	TopicID     string                       `json:"topic_id,omitempty"`
	UnknownTags map[uint32]grouprecord.Bytes `json:"unknown_tags,omitempty"`
}

func offsetValue(b []byte) (any, error) {
	v, err := grouprecord.ReadOffset(b)
	id, unknown, tagsErr := v.Tags()
	if err := printedError(grouprecord.TypeOffset, cmp.Or(tagsErr, err)); err != nil {
		return nil, err
	}
	f := offsetValueFields{
		Version:     v.Version,
		Offset:      v.Offset,
		Metadata:    string(v.Metadata),
		CommitMs:    v.CommitMs,
		TopicID:     topicIDText(id),
		UnknownTags: map[uint32]grouprecord.Bytes{},
	}
	for number, content := range unknown {
		f.UnknownTags[number] = content
	}
	if v.Version >= grouprecord.OffsetVersionEpoch {
		f.LeaderEpoch = &v.LeaderEpoch
	}
	if v.Version == grouprecord.OffsetVersionExpires {
		f.ExpireMs = &v.ExpireMs
	}
	return f, nil
}

// classicGroupFields is a group of the classic protocol (JoinGroup and SyncGroup).
type classicGroupFields struct {
	Version      int16                 `json:"version"`
	ProtocolType string                `json:"protocol_type"`
	Generation   int32                 `json:"generation"`
	Protocol     *string               `json:"protocol"`
	Leader       *string               `json:"leader"`
	StateMs      *int64                `json:"state_ms,omitempty"` // from version 2 on
	Members      []classicMemberFields `json:"members"`
}

type classicMemberFields struct {
	MemberID           string  `json:"member_id"`
	InstanceID         *string `json:"instance_id"`
	ClientID           string  `json:"client_id"`
	ClientHost         string  `json:"client_host"`
	RebalanceTimeoutMs int32   `json:"rebalance_timeout_ms"`
	SessionTimeoutMs   int32   `json:"session_timeout_ms"`
	Subscription       any     `json:"subscription"` // hex if the protocol is not consumer
	Assignment         any     `json:"assignment"`
}

func classicGroupValue(b []byte) (any, error) {
	v, err := grouprecord.ReadClassic(b)
	if err := printedError(grouprecord.TypeClassic, err); err != nil {
		return nil, err
	}
	f := classicGroupFields{
		Version:      v.Version,
		ProtocolType: v.ProtocolType,
		Generation:   v.Generation,
		Protocol:     v.Protocol,
		Leader:       v.Leader,
		Members:      []classicMemberFields{},
	}
	if v.Version >= grouprecord.ClassicVersionTime {
		f.StateMs = &v.StateMs
	}
	consumer := v.ProtocolType == "consumer"
	for _, m := range v.Members {
		f.Members = append(f.Members, classicMemberFields{
			MemberID:           m.ID,
			InstanceID:         m.Instance,
			ClientID:           m.ClientID,
			ClientHost:         m.ClientHost,
			RebalanceTimeoutMs: m.RebalanceTimeoutMs,
			SessionTimeoutMs:   m.SessionTimeoutMs,
			Subscription:       subscription(orEmpty(m.Subscription), consumer),
			Assignment:         assignment(orEmpty(m.Assignment), consumer),
		})
	}
	return f, nil
}

type topicPartitionsFields struct {
	Topic      string  `json:"topic"`
	Partitions []int32 `json:"partitions"`
}

type subscriptionFields struct {
	Topics          []string                `json:"topics"`
	UserData        *string                 `json:"user_data"` // hex
	OwnedPartitions []topicPartitionsFields `json:"owned_partitions"`
	Generation      int32                   `json:"generation"`
	RackID          *string                 `json:"rack_id"`
}

// subscription decodes the subscription of a member. It is hex if the protocol is another
// one, or if the bytes cannot be decoded.
func subscription(b []byte, consumer bool) any {
	v := kmsg.NewConsumerMemberMetadata()
	if !consumer || v.ReadFrom(b) != nil {
		return hexText(b)
	}
	f := subscriptionFields{
		Topics:          orEmpty(v.Topics),
		UserData:        hexText(v.UserData),
		OwnedPartitions: []topicPartitionsFields{},
		Generation:      v.Generation,
		RackID:          v.Rack,
	}
	for _, p := range v.OwnedPartitions {
		f.OwnedPartitions = append(f.OwnedPartitions, topicPartitionsFields{p.Topic, orEmpty(p.Partitions)})
	}
	return f
}

type assignmentFields struct {
	Partitions []topicPartitionsFields `json:"partitions"`
	UserData   *string                 `json:"user_data"` // hex
}

// assignment decodes the assignment of a member.
func assignment(b []byte, consumer bool) any {
	v := kmsg.NewConsumerMemberAssignment()
	if !consumer || v.ReadFrom(b) != nil {
		return hexText(b)
	}
	f := assignmentFields{Partitions: []topicPartitionsFields{}, UserData: hexText(v.UserData)}
	for _, t := range v.Topics {
		f.Partitions = append(f.Partitions, topicPartitionsFields{t.Topic, orEmpty(t.Partitions)})
	}
	return f
}

// orEmpty returns s, or an empty slice for nil, so that JSON has [] and not null.
func orEmpty[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}
