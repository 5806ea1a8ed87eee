package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/internal/partition/topic"
)

// Kafka's offset checkpoints have no checksum, although a wrong log start deletes records and a wrong recovery point
// cuts them. oncelog therefore ends these files with an entry whose topic name is a checksum of the other entries:
//
//	oncelog.checksum.<sum of the entries' hashes>.<sum of their offsets> 0 0
//
// Kafka and earlier releases take it for a partition that does not exist, and omit it when they write the file. So the
// checksum is never outdated, which one in another file would be. The sum of the offsets shows by how much a damaged
// offset is wrong, and the hashes show which one it is.
//
// Both sums are modulo 2⁶⁴, and have 16 hexadecimal digits. The hash of an entry is the xxHash64 of its line with the
// line feed. The recovery points and the log starts have such an entry. oncelog accepts a file without it, and adds it
// at its next start, or later if the disk is full. A file that Kafka has written gets the entry only when one of its
// offsets changes. Kafka's log-start-offset-checkpoint must also have an offset above 0.
const (
	checksumPrefix = "oncelog.checksum."
	sumDigits      = 16
)

// ErrChecksum reports a file whose entries do not match its checksum, and cannot be corrected. The error that wraps it
// also wraps a *FormatError.
var ErrChecksum = errors.New("the entries do not match the checksum")

// checksum has two sums modulo 2⁶⁴.
type checksum struct{ hashes, offsets uint64 }

func checksumOf(entries []OffsetEntry) (c checksum) {
	for _, e := range entries {
		c.hashes += e.hash()
		c.offsets += uint64(e.Offset)
	}
	return c
}

// hash returns the hash of the entry's line.
func (e OffsetEntry) hash() uint64 {
	var line [128]byte
	return xxhash.Sum64(e.appendLine(line[:0]))
}

func (c checksum) name() string {
	return fmt.Sprintf("%s%016x.%016x", checksumPrefix, c.hashes, c.offsets)
}

func isChecksumName(name string) bool {
	return strings.HasPrefix(name, checksumPrefix) && len(name) == len(checksumPrefix)+2*sumDigits+1
}

// parseChecksum parses a name for which isChecksumName reports true.
func parseChecksum(name string) (c checksum, ok bool) {
	hashes, errHashes := strconv.ParseUint(name[len(checksumPrefix):][:sumDigits], 16, 64)
	offsets, errOffsets := strconv.ParseUint(name[len(name)-sumDigits:], 16, 64)
	return checksum{hashes, offsets}, errHashes == nil && errOffsets == nil
}

// AppendChecked is AppendOffsets with a checksum. A file without entries gets none.
func AppendChecked(dst []byte, entries []OffsetEntry) []byte {
	if len(entries) == 0 {
		return AppendOffsets(dst, nil)
	}
	last := OffsetEntry{Partition: topic.Partition{Topic: checksumOf(entries).name()}}
	return AppendOffsets(dst, append(slices.Clip(entries), last))
}

// HasChecksum reports whether a file has a checksum entry, without parsing the file.
func HasChecksum(b []byte) bool { return bytes.Contains(b, []byte("\n"+checksumPrefix)) }

// applyChecksum compares the entries with the checksum that follows them, if there is one. It corrects a single wrong
// offset.
func applyChecksum(entries []OffsetEntry) (OffsetFile, error) {
	n := len(entries) - 1
	if n < 0 || !isChecksumName(entries[n].Partition.Topic) {
		return OffsetFile{Entries: entries}, nil
	}
	f, name := OffsetFile{Entries: entries[:n]}, entries[n].Partition.Topic
	actual := checksumOf(f.Entries)
	switch differences(name, actual.name()) {
	case 0:
		return f, nil
	case 1: // A wrong entry would change most digits of the hashes.
		f.Corrected = &FormatError{Line: entryLine(n), Reason: "one character of the checksum is wrong"}
		return f, nil
	}
	stored, ok := parseChecksum(name)
	for i := 0; ok && i < n; i++ {
		wrong, right := f.Entries[i], f.Entries[i]
		right.Offset += int64(stored.offsets - actual.offsets)
		if right.Offset >= 0 && actual.hashes-wrong.hash()+right.hash() == stored.hashes {
			f.Entries[i] = right
			f.Corrected = &FormatError{Line: entryLine(i),
				Reason: fmt.Sprintf("the offset of %s is %d, but the checksum shows that it was written as %d", wrong.Partition, wrong.Offset, right.Offset)}
			return f, nil
		}
	}
	return OffsetFile{}, fmt.Errorf("%w: %w", &FormatError{Line: entryLine(n), Reason: excerpt(name)}, ErrChecksum)
}

// entryLine returns the number of the line with the i-th entry.
func entryLine(i int) int { return i + 3 }

// differences counts the bytes in which two texts of the same length differ.
func differences(a, b string) (n int) {
	for i := range len(a) {
		if a[i] != b[i] {
			n++
		}
	}
	return n
}
