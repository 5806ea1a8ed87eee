package object

import (
	"context"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/crc32c"
	"github.com/oncelog/oncelog/log/bucket"
)

// describedBytesMax is the size of the largest index that Describe reads. It has room for seven million
// aborted transactions.
const describedBytesMax = 256 << 20

// Describe completes the Info of a segment whose record is lost. The caller has the name, the offsets and
// the two sizes from a listing. No record vouches for the index then, so Describe reads it twice.
//
// Errors: ErrDamaged, those of the bucket.
func Describe(ctx context.Context, b bucket.Bucket, info Info) (Info, error) {
	p := part{bucket: b, name: info.Name + IndexSuffix, size: int64(info.IndexSize), base: info.Base, next: info.Next}
	content := make([]byte, min(max(info.IndexSize, 0), describedBytesMax))
	if err := p.get(ctx, content); err != nil {
		return info, err
	}
	info.IndexCRC, info.MaxTimestamp = crc32c.Sum(content), batch.None
	x, err := ReadIndex(ctx, b, info)
	if err != nil {
		return info, err
	}
	for _, k := range x.Blocks {
		info.MaxTimestamp = max(info.MaxTimestamp, k.MaxTimestamp)
	}
	return info, nil
}
