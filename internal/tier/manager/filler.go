package manager

import (
	"encoding/binary"
	"io"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/internal/tier/object"
)

// The positions of fields in the header of a batch.
const (
	posCRC             = 17
	posAttributes      = 21
	posLastOffsetDelta = 23
)

// skipFiller makes an upload begin at an offset, if that is inside a first batch without records. A repair puts
// one such batch in the place of many lost ones, and the bucket may have the first of those.
func skipFiller(s *object.Source, offset int64) error {
	if s.Base >= offset {
		return nil
	}
	head := make(batch.Batch, batch.HeaderSize)
	if _, err := s.Batches.ReadAt(head, 0); err != nil || head.RecordCount() > 0 || head.Check() != nil {
		return err
	}
	binary.BigEndian.PutUint32(head[posLastOffsetDelta:], uint32(head.LastOffset()-offset))
	binary.BigEndian.PutUint64(head, uint64(offset))
	binary.BigEndian.PutUint32(head[posCRC:], crc32c.Sum(head[posAttributes:]))
	s.Base, s.Batches = offset, &patched{s.Batches, head}
	return nil
}

// patched is content with other first bytes.
type patched struct {
	content io.ReaderAt
	head    []byte
}

func (p *patched) ReadAt(b []byte, pos int64) (int, error) {
	n, err := p.content.ReadAt(b, pos)
	if pos < int64(len(p.head)) {
		copy(b[:n], p.head[pos:])
	}
	return n, err
}
