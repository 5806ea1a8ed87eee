package segment

import (
	"fmt"
	"strings"
)

// UnackedCut describes a file in which recovery saved bytes that the journal never had. Unlike other
// .cut files it is not kept forever, because producers send its records again.
type UnackedCut struct {
	Base      int64 // of the segment that had the bytes
	UnixMilli int64 // makes the name unique
	End       int64 // of the log after that recovery
}

const unackedSuffix = ".unacked.cut"

// Name returns the name of the file. Kafka ignores it.
func (c UnackedCut) Name() string {
	return fmt.Sprintf("%s.%d.%d%s", FileName(c.Base, KindLog), c.UnixMilli, c.End, unackedSuffix)
}

// ParseUnackedCut parses a result of UnackedCut.Name.
func ParseUnackedCut(name string) (c UnackedCut, ok bool) {
	numbers, ok := strings.CutSuffix(name, unackedSuffix)
	if !ok {
		return c, false
	}
	_, err := fmt.Sscanf(numbers, "%d.log.%d.%d", &c.Base, &c.UnixMilli, &c.End)
	return c, err == nil && c.Name() == name
}
