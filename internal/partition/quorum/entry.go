package quorum

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/wal"
)

// Kind is the kind of an entry.
type Kind uint8

// Kinds of entries.
const (
	KindRun Kind = 1 + iota
	KindChange
	KindStart
)

const (
	version   = 1
	headBytes = 2
	keyBytes  = 16 + 4
)

// Parse returns the kind and the body of an entry. Errors: ErrUnknownEntry.
func Parse(entry []byte) (Kind, []byte, error) {
	if len(entry) < headBytes || entry[0] != version || Kind(entry[1]) < KindRun || Kind(entry[1]) > KindStart {
		return 0, nil, fmt.Errorf("%w: it begins with the bytes %x", ErrUnknownEntry, entry[:min(len(entry), headBytes)])
	}
	return Kind(entry[1]), entry[headBytes:], nil
}

// begin returns the head of an entry, in a buffer with room for its body.
func begin(q Quorum, k Kind, bodyBytes int) []byte {
	return append(q.Buffer(headBytes+bodyBytes), version, byte(k))
}

func appendKey(b []byte, key wal.Key) []byte {
	return binary.LittleEndian.AppendUint32(append(b, key.Topic[:]...), uint32(key.Partition))
}

func readKey(b []byte) wal.Key {
	return wal.Key{Topic: [16]byte(b), Partition: int32(binary.LittleEndian.Uint32(b[16:]))}
}

// Run returns the entry with the batches of a run.
func Run(q Quorum, run wal.Run) ([]byte, error) {
	size := 0
	for i := range run.Frames() {
		_, length := run.Frame(i)
		size += keyBytes + 4 + length
	}
	b := begin(q, KindRun, size)
	for i := range run.Frames() {
		key, length := run.Frame(i)
		b = binary.LittleEndian.AppendUint32(appendKey(b, key), uint32(length))
		b = slices.Grow(b, length)[:len(b)+length]
		if err := run.Read(i, b[len(b)-length:]); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// NextFrame returns the first frame of the body of a run, and what follows it. Errors:
// ErrUnknownEntry.
func NextFrame(body []byte) (key wal.Key, batches, rest []byte, err error) {
	const head = keyBytes + 4
	if len(body) < head || int64(binary.LittleEndian.Uint32(body[keyBytes:])) > int64(len(body)-head) {
		return key, nil, nil, fmt.Errorf("%w: a run ends inside of a frame", ErrUnknownEntry)
	}
	end := head + int(binary.LittleEndian.Uint32(body[keyBytes:]))
	return readKey(body), body[head:end], body[end:], nil
}

// Change returns the entry with a change of the manifest.
func Change(q Quorum, text []byte) []byte { return append(begin(q, KindChange, len(text)), text...) }

// Start returns the entry that raises a log start.
func Start(q Quorum, key wal.Key, start int64) []byte {
	return binary.LittleEndian.AppendUint64(appendKey(begin(q, KindStart, keyBytes+8), key), uint64(start))
}

// ParseStart decodes the body of such an entry. Errors: ErrUnknownEntry.
func ParseStart(body []byte) (key wal.Key, start int64, err error) {
	if len(body) != keyBytes+8 {
		return key, 0, fmt.Errorf("%w: a log start of %d bytes", ErrUnknownEntry, len(body))
	}
	return readKey(body), int64(binary.LittleEndian.Uint64(body[keyBytes:])), nil
}
