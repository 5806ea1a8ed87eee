package serve

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/text"
)

// keeping has the beginnings of the properties that keep data or run timers, as letters. Those of topics are among
// them, because they are easily taken for the broker's.
var keeping = []string{
	"logretention", "retention", "offsetsretention", "tiercheckpointretention", "tierdeletedelay",
	"logcleanup", "cleanuppolicy",
	"logcleanerdeleteretention", "cleanerdeleteretention", "deleteretention",
	"logcleanermincompaction", "cleanermincompaction", "mincompactionlag",
	"timer",
}

// lettersPerTypo is the number of letters in one of those beginnings for which a name may have one typing error.
const lettersPerTypo = 6

// keepsData reports whether an unknown name is meant as a property that keeps data or runs timers. Its default would
// then delete that data, or stop the timers. The name may have another case, other separators, another unit, a typing
// error, and one more word before or after its first one.
func keepsData(name string) bool {
	name = plainName(name)
	// Kafka's offsets.retention.check.interval.ms and log.cleanup.interval.mins keep nothing.
	if strings.Contains(name, "check.interval") || strings.Contains(name, "cleanup.interval") {
		return false
	}
	first, afterFirst, _ := strings.Cut(name, ".")
	_, afterSecond, _ := strings.Cut(afterFirst, ".")
	for _, form := range []string{name, afterFirst, first + afterSecond} {
		if slices.ContainsFunc(keeping, func(start string) bool { return beginsLike(lettersOf(form), start) }) {
			return true
		}
	}
	return false
}

// beginsLike reports whether letters begin with start, apart from typing errors.
func beginsLike(letters, start string) bool {
	typos := min(len(start)/lettersPerTypo, 2)
	for n := len(start) - typos; n <= min(len(start)+typos, len(letters)); n++ {
		if text.EditDistance(letters[:n], start) <= typos {
			return true
		}
	}
	return false
}

func lettersOf(name string) string { return strings.Join(strings.FieldsFunc(name, isNoLetter), "") }

func isNoLetter(r rune) bool { return r < 'a' || r > 'z' }

// plainName returns a name without the spellings of variables, and without invisible characters at its beginning.
func plainName(name string) string {
	return strings.TrimPrefix(strings.TrimLeftFunc(folded(name), isNoLetter), "kafka.")
}
