package checkpoint

import (
	"strconv"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// Names of the files in a log directory with one offset for each partition.
const (
	RecoveryPointFile   = layout.RecoveryPoints
	LogStartFile        = layout.LogStarts
	HighWatermarkFile   = layout.HighWatermarks
	CleanerFile         = layout.CleanerOffsets
	offsetEntryFields   = 3
	offsetEntryShape    = "topic partition offset"
	partitionNumberBits = 32
)

// OffsetEntry is the offset of one partition. Its meaning depends on the file.
type OffsetEntry struct {
	Partition topic.Partition
	Offset    int64
}

// OffsetFile is a decoded offset checkpoint.
type OffsetFile struct {
	// Entries are in the order of the file, without its checksum. If a partition has several, the last one is valid.
	Entries []OffsetEntry
	// Corrected describes damage that the checksum has corrected, or is nil.
	Corrected error
}

// ReadOffsets returns the entries of ReadOffsetFile.
func ReadOffsets(b []byte) ([]OffsetEntry, error) {
	f, err := ReadOffsetFile(b)
	return f.Entries, err
}

// ReadOffsetFile decodes an offset checkpoint. The error is a *FormatError, or wraps ErrChecksum.
func ReadOffsetFile(b []byte) (OffsetFile, error) {
	var entries []OffsetEntry
	err := readEntries(b, offsetEntryShape, offsetEntryFields, func(s *lines, fields []string) error {
		if err := topic.CheckName(fields[0]); err != nil {
			return s.errorf("%v", err)
		}
		index, err := s.number("partition", fields[1], partitionNumberBits)
		if err != nil {
			return err
		}
		offset, err := s.number("offset", fields[2], 64)
		if err != nil {
			return err
		}
		entries = append(entries, OffsetEntry{
			Partition: topic.Partition{Topic: fields[0], Index: int32(index)},
			Offset:    offset,
		})
		return nil
	})
	if err != nil {
		return OffsetFile{}, err
	}
	return applyChecksum(entries)
}

// AppendOffsets appends the file with these entries to dst, in their order.
func AppendOffsets(dst []byte, entries []OffsetEntry) []byte {
	dst = appendHead(dst, len(entries))
	for _, e := range entries {
		dst = e.appendLine(dst)
	}
	return dst
}

func (e OffsetEntry) appendLine(dst []byte) []byte {
	dst = append(dst, e.Partition.Topic...)
	dst = append(dst, ' ')
	dst = strconv.AppendInt(dst, int64(e.Partition.Index), 10)
	dst = append(dst, ' ')
	dst = strconv.AppendInt(dst, e.Offset, 10)
	return append(dst, '\n')
}
