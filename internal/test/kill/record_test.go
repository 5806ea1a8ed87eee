package kill

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// A record describes one action of a child. Each is one write to the page cache, which
// outlives the child, and their order is the order of the actions. Their size divides the
// page size, so that a kill cannot leave a torn record.
//
//	KIND WRITER N BASE
//
// For a deletion, WRITER is the place and N the offset.
const recordBytes = 32

const (
	sends     = 'i' // the n-th batch of a writer is about to be appended
	published = 'p' // the batch is in the log at this offset, but not yet durable
	acked     = 'a' // the batch is durable at this offset
	knownGone = 'k' // the batch was stored by an earlier child, and its records are deleted
	deletes   = 'd' // records below N are about to be deleted
	deleted   = 'D' // the log start is N after a deletion
)

type record struct {
	kind      byte
	writer, n int
	base      int64
}

// recorder writes records. It is safe for concurrent use.
type recorder struct{ f *os.File }

func (r recorder) write(kind byte, writer, n int, base int64) error {
	line := fmt.Appendf(nil, "%c %3d %11d %13d\n", kind, writer, n, base)
	if len(line) != recordBytes {
		return fmt.Errorf("record %q has %d bytes, want %d", line, len(line), recordBytes)
	}
	_, err := r.f.Write(line)
	return err
}

// readRecords reads the records of a child.
func readRecords(name string) ([]record, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	var all []record
	for ; len(b) > 0; b = b[recordBytes:] {
		if len(b) < recordBytes {
			return nil, fmt.Errorf("%s ends with %q, which is not a complete record", name, b)
		}
		fields := strings.Fields(string(b[:recordBytes]))
		if len(fields) != 4 || len(fields[0]) != 1 {
			return nil, fmt.Errorf("%s: record %q has not four fields", name, b[:recordBytes])
		}
		r := record{kind: fields[0][0]}
		if r.writer, err = strconv.Atoi(fields[1]); err != nil {
			return nil, err
		}
		if r.n, err = strconv.Atoi(fields[2]); err != nil {
			return nil, err
		}
		if r.base, err = strconv.ParseInt(fields[3], 10, 64); err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}
