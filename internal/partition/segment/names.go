package segment

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/layout"
)

// Kind is the kind of a file in a partition directory.
type Kind uint8

const (
	KindLog Kind = iota
	KindOffsetIndex
	KindTimeIndex
	KindTxnIndex
	KindSnapshot
	kinds
)

var extensions = [kinds]string{".log", ".index", ".timeindex", ".txnindex", ".snapshot"}

// Suffix is the state of a file in Kafka's procedures for deletion and replacement.
type Suffix uint8

const (
	SuffixNone    Suffix = iota
	SuffixDeleted        // replaced or expired, to be removed
	SuffixCleaned        // output of an unfinished compaction
	SuffixSwap           // complete replacement of other segments, swap in progress
	suffixes
)

var suffixNames = [suffixes]string{"", ".deleted", ".cleaned", ".swap"}

// PreparedName is the name of the file for the next segment. It is created, allocated and
// synced in advance, so that a roll only renames it. Kafka ignores the name. A clean
// close removes the file, and opening removes one that remained after a crash.
const PreparedName = layout.Next

// RewrittenName is the name of the file with the offset below which oncelog's cleaner may have
// replaced segments. Kafka ignores the name.
const RewrittenName = layout.Compacted

// ProgressName is the name of the file in which a node of a cluster records when it had cleaned a log
// how far. Its loss only delays the removal of tombstones.
const ProgressName = layout.Cleaned

// IdleName is the name of the file with the idle times of producers. Its loss only delays their expiry.
const IdleName = layout.Idle

// tempSuffix is the suffix of a file that is being written and will be renamed.
const tempSuffix = ".tmp"

// offsetDigits is the width of an offset in a file name.
const offsetDigits = 20

// Name is a parsed file name.
type Name struct {
	Offset int64 // base offset; for a snapshot its end offset, exclusive
	Kind   Kind
	Suffix Suffix
}

// String returns the file name.
func (n Name) String() string {
	return fmt.Sprintf("%0*d%s%s", offsetDigits, n.Offset, extensions[n.Kind], suffixNames[n.Suffix])
}

// FileName returns the name of a live file.
func FileName(offset int64, k Kind) string { return Name{Offset: offset, Kind: k}.String() }

// CutName returns the name of the file that keeps the torn tail of a segment. unixMilli
// makes it unique. Kafka ignores the name.
func CutName(base, unixMilli int64) string {
	return fmt.Sprintf("%s.%d.cut", FileName(base, KindLog), unixMilli)
}

// ParseName parses a file name. ok is false for files that belong to no segment:
// checkpoints, metadata, kept torn tails and unknown files.
func ParseName(name string) (n Name, ok bool) {
	digits, rest, found := strings.Cut(name, ".")
	if !found || digits == "" {
		return Name{}, false
	}
	for i := range len(digits) {
		if digits[i] < '0' || digits[i] > '9' {
			return Name{}, false
		}
	}
	offset, err := strconv.ParseInt(digits, 10, 64)
	if err != nil {
		return Name{}, false
	}
	rest = "." + rest
	for k, ext := range extensions {
		tail, has := strings.CutPrefix(rest, ext)
		if !has {
			continue
		}
		for s, suffix := range suffixNames {
			if tail == suffix {
				return Name{Offset: offset, Kind: Kind(k), Suffix: Suffix(s)}, true
			}
		}
	}
	return Name{}, false
}
