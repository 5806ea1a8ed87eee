package dump

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/internal/store/staterecord"
)

// recordDecoder decodes the keys and values of a state topic.
type recordDecoder uint8

const (
	decodeNothing      recordDecoder = iota
	decodeTransactions               // __transaction_state
	decodeOffsets                    // __consumer_offsets
	decodeShares                     // __share_group_state
)

// Names of the decoders on the command line.
const (
	decoderAuto         = "auto"
	decoderNone         = "none"
	decoderTransactions = "transactions"
	decoderOffsets      = "offsets"
	decoderShares       = "shares"
)

// decoderOfTopic returns the decoder of a state topic, decodeNothing for other topics.
func decoderOfTopic(name string) recordDecoder {
	switch name {
	case topic.TransactionState:
		return decodeTransactions
	case topic.ConsumerOffsets:
		return decodeOffsets
	case topic.ShareGroupState:
		return decodeShares
	}
	return decodeNothing
}

// decoderOfName returns the decoder that the command line names. auto is true if the name
// of the topic decides.
func decoderOfName(name string) (d recordDecoder, auto bool, err error) {
	switch name {
	case decoderAuto:
		return decodeNothing, true, nil
	case decoderNone:
		return decodeNothing, false, nil
	case decoderTransactions:
		return decodeTransactions, false, nil
	case decoderOffsets:
		return decodeOffsets, false, nil
	case decoderShares:
		return decodeShares, false, nil
	}
	return 0, false, fmt.Errorf("decoder %q is unknown: want %s, %s, %s, %s or %s",
		name, decoderAuto, decoderNone, decoderTransactions, decoderOffsets, decoderShares)
}

// Errors for a key or value of less than two bytes.
var (
	errNoType    = errors.New("too short to have a record type")
	errNoVersion = errors.New("too short to have a version")
)

// undecoded is printed for a key or value that cannot be decoded.
type undecoded struct {
	Type    *int16 `json:"type,omitempty"`    // of a key
	Version *int16 `json:"version,omitempty"` // of a value
	Error   string `json:"error"`
}

// decode returns key and value for encoding/json. The result is nil for null, and for
// topics without a decoder, and an undecoded for bytes that cannot be decoded.
func (d recordDecoder) decode(key, value []byte) (_, _ any) {
	if d == decodeNothing || key == nil {
		return nil, nil
	}
	var number int16
	if _, err := binary.Decode(key, binary.BigEndian, &number); err != nil {
		return undecoded{Error: errNoType.Error()}, nil
	}
	kind, known := recordKindOf(d, number)
	if !known {
		return undecoded{Type: &number, Error: grouprecord.ErrUnknownType.Error()}, nil
	}
	k, err := kind.key(key)
	if err != nil {
		k = undecoded{Type: &number, Error: err.Error()}
	}
	if value == nil {
		return k, nil
	}
	var version int16
	_, err = binary.Decode(value, binary.BigEndian, &version)
	switch {
	case err != nil:
		return k, undecoded{Error: errNoVersion.Error()}
	case version < 0 || version > kind.versionMax:
		return k, undecoded{Version: &version, Error: grouprecord.ErrUnknownVersion.Error()}
	}
	v, err := kind.value(value)
	if err != nil {
		v = undecoded{Version: &version, Error: err.Error()}
	}
	return k, v
}

// recordKind is one type of record of a state topic.
type recordKind struct {
	versionMax int16 // newest version of the value that value reads
	key, value func([]byte) (any, error)
}

// recordKindOf returns the kind of record by the number at the start of its key.
func recordKindOf(d recordDecoder, number int16) (recordKind, bool) {
	if d == decodeTransactions {
		return recordKind{1, transactionKey, transactionValue}, number == 0
	}
	if t := staterecord.Type(number); d == decodeShares {
		return recordKind{0, shareKey, func(b []byte) (any, error) { return shareValue(t, b) }},
			t == staterecord.TypeSnapshot || t == staterecord.TypeUpdate
	}
	t := grouprecord.Type(number)
	return recordKind{t.VersionMax(), groupKey, func(b []byte) (any, error) { return groupValue(t, b) }}, t.Known()
}
