package logscan

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Tail is what follows the last whole batch of a segment file.
type Tail struct {
	Kind TailKind
	Pos  int64 // where it begins
	Err  error // why there is no batch; nil with TailNone
}

// TailKind is what the bytes of a Tail look like. Whether they are damage depends on the recovery
// point.
type TailKind uint8

const (
	TailNone    TailKind = iota // nothing follows, or the caller stopped reading
	TailZeros                   // only zeros: allocated, never written
	TailTorn                    // a part of a batch
	TailLegacy                  // a message in the format before record batches
	TailInvalid                 // other bytes
)

// Batches calls each for the whole batches in the bytes [pos, size) of a segment file, until it
// returns false or an error. With check it verifies their checksums, otherwise only their framing.
// A batch is valid only during the call. What follows the last one is a result, not an error.
func Batches(f vfs.File, pos, size int64, check bool, each func(b batch.Batch, pos int64) (more bool, err error)) (Tail, error) {
	return scanAll(segment.NewScanner(f, pos, size, check), f, size, each)
}

// scanAll is Batches with a scanner of the file, which it closes.
func scanAll(scan *segment.Scanner, f vfs.File, size int64, each func(b batch.Batch, pos int64) (more bool, err error)) (Tail, error) {
	defer scan.Close()
	for scan.Next() {
		if more, err := each(scan.Batch(), scan.Pos()); !more || err != nil {
			return Tail{Pos: size}, err
		}
	}
	torn, ok := errors.AsType[*segment.TornError](scan.Err())
	if !ok {
		return Tail{Pos: size}, scan.Err()
	}
	t, is, err := Tail{Kind: TailInvalid, Pos: torn.Pos, Err: torn.Err}, false, error(nil)
	switch {
	case errors.Is(t.Err, batch.ErrShort):
		t.Kind = TailTorn
	case errors.Is(t.Err, segment.ErrZeros):
		if is, err = OnlyZeros(f, t.Pos, size); is {
			t.Kind = TailZeros
		}
	case errors.Is(t.Err, batch.ErrLegacyMagic):
		if is, err = isLegacy(f, t.Pos, size); is {
			t.Kind = TailLegacy
		}
	}
	return t, err
}

// isLegacy reports whether there is a message in the format before record batches at pos, which
// must not be treated as a torn tail. It checks the message's own checksum, because other bytes
// can look like one.
func isLegacy(f vfs.File, pos, size int64) (bool, error) {
	const crcPos, bodyPos = 12, 16
	var head [bodyPos]byte
	if size-pos < bodyPos {
		return false, nil
	}
	if _, err := f.ReadAt(head[:], pos); err != nil {
		return false, err
	}
	n := int64(int32(binary.BigEndian.Uint32(head[8:]))) + batch.OverheadSize
	if n < bodyPos || n > size-pos {
		return false, nil
	}
	sum := crc32.NewIEEE()
	_, err := io.Copy(sum, io.NewSectionReader(f, pos+bodyPos, n-bodyPos))
	return err == nil && sum.Sum32() == binary.BigEndian.Uint32(head[crcPos:]), err
}

// OnlyZeros reports whether [pos, size) of a file is all zeros, or what is left of that if another
// process trims the file.
func OnlyZeros(f vfs.File, pos, size int64) (bool, error) {
	size = max(vfs.DataEnd(f, size), pos)
	block := bufpool.GetBlock()
	defer bufpool.PutBlock(block)
	buffer := block[:windowBytes]
	for pos < size {
		n, err := f.ReadAt(buffer[:min(size-pos, int64(len(buffer)))], pos)
		if err != nil && err != io.EOF {
			return false, err
		}
		if zeros := bytes.Count(buffer[:n], []byte{0}) == n; !zeros || err == io.EOF {
			return zeros, nil
		}
		pos += int64(n)
	}
	return true, nil
}

// Limits of the search for a batch after damage: how many bytes are searched, how many
// positions that look like a batch are checked, and how many bytes these checks read, because
// each may seem to extend to the end.
const (
	FindBytesMax   = 64 << 20
	findTriesMax   = 1 << 12
	findCheckedMax = 4 * FindBytesMax
)

// FindBatch searches for the next whole valid batch after damage with an offset of at least
// next. It returns its base offset and position, or -1 if it found none within the limits.
func FindBatch(f vfs.File, pos, size, next int64) (baseOffset, at int64, err error) {
	size = min(size, pos+FindBytesMax)
	window := bufpool.GetBlock()
	defer bufpool.PutBlock(window)
	tries, checked, whole := 0, int64(0), []byte(nil)
	for pos+batch.HeaderSize <= size {
		w := window[:min(int64(len(window)), size-pos)]
		if _, err := f.ReadAt(w, pos); err != nil {
			return -1, -1, err
		}
		for i := 0; i+batch.HeaderSize <= len(w); i++ {
			skip := bytes.IndexByte(w[i+batch.MagicEnd-1:], batch.Magic)
			if i += skip; skip < 0 || i+batch.HeaderSize > len(w) {
				break
			}
			n, err := batch.Frame(w[i:])
			head := batch.Batch(w[i:])
			if err != nil || n > size-pos-int64(i) || head.BaseOffset() < next || head.LastOffsetDelta() < 0 {
				continue
			}
			tries, checked = tries+1, checked+n
			if tries > findTriesMax || checked > findCheckedMax {
				return -1, -1, nil
			}
			whole = slices.Grow(whole[:0], int(n))[:n]
			if _, err := f.ReadAt(whole, pos+int64(i)); err != nil {
				return -1, -1, err
			}
			if batch.Batch(whole).Check() == nil {
				return head.BaseOffset(), pos + int64(i), nil
			}
		}
		pos += int64(len(w)) - batch.HeaderSize + 1
	}
	return -1, -1, nil
}

// MarkerOf returns the marker in a control batch, or nil if it has none. A control record
// that cannot be decoded has no effect, because a leader has stored it.
func MarkerOf(b batch.Batch) *batch.Marker {
	if !b.IsControl() {
		return nil
	}
	m, ok, err := batch.ReadMarker(b)
	if err != nil || !ok {
		return nil
	}
	return &m
}

// CopyRange copies n bytes between positions of two files, which may be the same.
func CopyRange(to vfs.File, at int64, from vfs.File, pos, n int64) error {
	buffer := bufpool.GetBlock()
	defer bufpool.PutBlock(buffer)
	for n > 0 {
		b := buffer[:min(n, int64(len(buffer)))]
		if n, err := from.ReadAt(b, pos); err != nil && (err != io.EOF || n < len(b)) {
			return err
		}
		if _, err := to.WriteAt(b, at); err != nil {
			return err
		}
		pos, at, n = pos+int64(len(b)), at+int64(len(b)), n-int64(len(b))
	}
	return nil
}

// CopySparse copies the bytes [pos, end) of a file into an empty one. Zeros at their end become a hole,
// because a segment may have many allocated bytes that were never written.
func CopySparse(to, from vfs.File, pos, end int64) error {
	data := end
	for data > pos {
		start := max(data-windowBytes, pos)
		zeros, err := OnlyZeros(from, start, data)
		if err != nil {
			return err
		}
		if !zeros {
			break
		}
		data = start
	}
	if err := CopyRange(to, 0, from, pos, data-pos); err != nil || data == end {
		return err
	}
	return to.Truncate(end - pos)
}
