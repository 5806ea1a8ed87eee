package logscan

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// rewrittenFormat is the content of oncelog.compacted: a version, and the offset twice, which shows damage. Journal
// data for segments below that offset is ignored. If the file is damaged, the recovery point is used instead.
const rewrittenFormat = "0\n%d %d\n"

// ErrRewrittenDamaged reports that the file with the offset of ReadRewritten is damaged.
var ErrRewrittenDamaged = errors.New("the file does not say how far the log was compacted")

// ReadRewritten returns the offset below which the cleaner may have replaced the segments in the
// directory of a partition, or 0.
func ReadRewritten(fsys vfs.FS, dir string) (int64, error) {
	b, err := vfs.ReadFile(fsys, filepath.Join(dir, segment.RewrittenName), 64)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil && !errors.Is(err, vfs.ErrTooLarge) {
		return 0, err
	}
	var offset int64
	if _, err := fmt.Sscanf(string(b), "0\n%d", &offset); err != nil || offset < 0 || string(b) != fmt.Sprintf(rewrittenFormat, offset, offset) {
		return 0, ErrRewrittenDamaged
	}
	return offset, nil
}

// WriteRewritten durably sets the offset that ReadRewritten returns.
func WriteRewritten(fsys vfs.FS, dir string, offset int64) error {
	return vfs.NoSpace(vfs.Replace(fsys, filepath.Join(dir, segment.RewrittenName), AppendRewritten(nil, offset)))
}

// AppendRewritten appends the content of that file.
func AppendRewritten(b []byte, offset int64) []byte {
	return fmt.Appendf(b, rewrittenFormat, offset, offset)
}
