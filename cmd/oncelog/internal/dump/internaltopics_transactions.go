package dump

import (
	"encoding/hex"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/txn"
)

// transactionKeyFields is the key of __transaction_state.
type transactionKeyFields struct {
	Type            int16  `json:"type"`
	TransactionalID string `json:"transactional_id"`
}

// transactionValueFields is the value of __transaction_state. The pointers are nil in version
// 0.
type transactionValueFields struct {
	Version            int16             `json:"version"`
	ProducerID         int64             `json:"producer_id"`
	Epoch              int16             `json:"epoch"`
	TimeoutMs          int32             `json:"timeout_ms"`
	State              string            `json:"state"`
	Partitions         []string          `json:"partitions"` // topic-partition; null and [] differ, as in the record
	UpdatedMs          int64             `json:"updated_ms"`
	StartMs            int64             `json:"start_ms"`
	PreviousProducerID *int64            `json:"previous_producer_id,omitempty"`
	NextProducerID     *int64            `json:"next_producer_id,omitempty"`
	ClientVersion      *int16            `json:"client_transaction_version,omitempty"`
	NextEpoch          *int16            `json:"next_epoch,omitempty"`
	PreparedID         string            `json:"prepared_id,omitempty"`
	PreparedMs         int64             `json:"prepared_ms,omitempty"`
	LastCommittedID    string            `json:"last_committed_id,omitempty"`
	UnknownTags        map[string]string `json:"unknown_tags,omitempty"` // number: hex
}

func transactionKey(b []byte) (any, error) {
	k := kmsg.NewTxnMetadataKey()
	if err := k.ReadFrom(b); err != nil {
		return nil, err
	}
	return transactionKeyFields{Type: k.Version, TransactionalID: k.TransactionalID}, nil
}

func transactionValue(b []byte) (any, error) {
	v := kmsg.NewTxnMetadataValue()
	if err := v.ReadFrom(b); err != nil {
		return nil, err
	}
	f := transactionValueFields{
		Version:     v.Version,
		ProducerID:  v.ProducerID,
		Epoch:       v.ProducerEpoch,
		TimeoutMs:   v.TimeoutMillis,
		State:       v.State.String(),
		UpdatedMs:   v.LastUpdateTimestamp,
		StartMs:     v.StartTimestamp,
		UnknownTags: unknownTags(&v.UnknownTags),
	}
	if v.Topics != nil {
		f.Partitions = []string{}
	}
	for _, t := range v.Topics {
		for _, p := range t.Partitions {
			f.Partitions = append(f.Partitions, topic.Partition{Topic: t.Topic, Index: p}.String())
		}
	}
	if v.Version >= 1 {
		f.PreviousProducerID = &v.PreviousProducerID
		f.NextProducerID = &v.NextProducerID
		f.ClientVersion = &v.ClientTransactionVersion
		f.NextEpoch = &v.NextProducerEpoch
	}
	if t, err := txn.ReadValue(b); err == nil { // Otherwise the tagged field is shown only as hex.
		if id, at := t.Prepared(); id != "" {
			f.PreparedID, f.PreparedMs = string(id), at.UnixMilli()
		}
		f.LastCommittedID = string(t.LastCommitted())
	}
	return f, nil
}

// topicIDText returns a topic id as Kafka prints it, or "" for none.
func topicIDText(id [16]byte) string {
	if id == ([16]byte{}) {
		return ""
	}
	return checkpoint.TopicID(id).String()
}

// hexText returns bytes as hex, or nil for null.
func hexText(b []byte) *string {
	if b == nil {
		return nil
	}
	text := hex.EncodeToString(b)
	return &text
}

// unknownTags returns the tagged fields of a newer Kafka, as hex by number.
func unknownTags(tags *kmsg.Tags) map[string]string {
	if tags.Len() == 0 {
		return nil
	}
	all := make(map[string]string, tags.Len())
	tags.Each(func(number uint32, value []byte) {
		all[strconv.FormatUint(uint64(number), 10)] = *hexText(append([]byte{}, value...))
	})
	return all
}
