package checkpoint

import (
	"bytes"
	"encoding/json"
	"strconv"

	"github.com/oncelog/oncelog/internal/partition/layout"
)

// CleanShutdownFile is the name of the file in a log directory that marks a clean stop.
// Its existence is the mark. A program that opens the directory removes it first, so that
// a later crash does not count as a clean stop.
const CleanShutdownFile = layout.CleanShutdown

// CleanShutdown is the content of the mark.
type CleanShutdown struct {
	Version     int32
	BrokerEpoch int64 // of the broker that stopped; −1: unknown
}

// ReadCleanShutdown decodes the mark. Older brokers write an empty file. The error is a
// *FormatError; the file still marks a clean stop.
func ReadCleanShutdown(b []byte) (CleanShutdown, error) {
	none := CleanShutdown{BrokerEpoch: -1}
	if len(bytes.TrimSpace(b)) == 0 {
		return none, nil
	}
	var content struct {
		Version     int32  `json:"version"`
		BrokerEpoch *int64 `json:"brokerEpoch"`
	}
	if err := json.Unmarshal(b, &content); err != nil {
		return none, &FormatError{Line: 1, Reason: "not the JSON of a clean shutdown: " + excerpt(string(b))}
	}
	if content.BrokerEpoch != nil {
		none.BrokerEpoch = *content.BrokerEpoch
	}
	none.Version = content.Version
	return none, nil
}

// AppendCleanShutdown appends the content of the file to dst.
func AppendCleanShutdown(dst []byte, c CleanShutdown) []byte {
	dst = append(dst, `{"version":`...)
	dst = strconv.AppendInt(dst, int64(c.Version), 10)
	dst = append(dst, `,"brokerEpoch":`...)
	dst = strconv.AppendInt(dst, c.BrokerEpoch, 10)
	return append(dst, '}')
}
