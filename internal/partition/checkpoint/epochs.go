package checkpoint

import (
	"strconv"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/storage"
)

// LeaderEpochFile is the name of the file with the leader epochs in the directory of a
// partition.
const LeaderEpochFile = layout.LeaderEpochs

const (
	epochEntryFields = 2
	epochEntryShape  = "epoch start-offset"
	epochNumberBits  = 32
)

// EpochEntry is the start of a leader epoch.
type EpochEntry = storage.EpochEntry

// ReadEpochs decodes a leader-epoch-checkpoint, in the order of the file. It accepts any
// order: Kafka applies the entries one after the other, and a later one removes earlier
// ones that contradict it. The error is a *FormatError.
func ReadEpochs(b []byte) ([]EpochEntry, error) {
	var entries []EpochEntry
	err := readEntries(b, epochEntryShape, epochEntryFields, func(s *lines, fields []string) error {
		epoch, err := s.number("epoch", fields[0], epochNumberBits)
		if err != nil {
			return err
		}
		start, err := s.number("start offset", fields[1], 64)
		if err != nil {
			return err
		}
		entries = append(entries, EpochEntry{Epoch: int32(epoch), Start: start})
		return nil
	})
	if err != nil {
		return nil, err
	}
	return entries, nil
}

// AppendEpochs appends the file with these entries to dst, in their order.
func AppendEpochs(dst []byte, entries []EpochEntry) []byte {
	dst = appendHead(dst, len(entries))
	for _, e := range entries {
		dst = strconv.AppendInt(dst, int64(e.Epoch), 10)
		dst = append(dst, ' ')
		dst = strconv.AppendInt(dst, e.Start, 10)
		dst = append(dst, '\n')
	}
	return dst
}
