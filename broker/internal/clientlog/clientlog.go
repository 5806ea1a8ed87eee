// Package clientlog writes log lines about clients at a bounded rate, so that clients cannot fill the disk.
//
// Each kind of change has the changeRate. Denied requests, failed authentication and closed connections have the
// warningRate, and one user's repeated denied action or offset commit has the subjectRate. The next line counts the
// lines that were left out in omitted_before.
package clientlog

import (
	"context"
	"hash/maphash"
	"log/slog"
	"maps"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/basics/text"
)

// lineRate allows a burst of lines, and then one line after each pause.
type lineRate struct {
	burst int
	pause time.Duration
}

// Rates of a Log.
var (
	warningRate = lineRate{50, time.Second}
	changeRate  = lineRate{500, time.Second / 5}
	// subjectRate applies to the lines about one user and resource. A client that keeps repeating a
	// request must not use up the lines of all others.
	subjectRate = lineRate{10, time.Minute}
)

// take reports whether the rate allows a line now. usedUntil is the state: each line adds one pause.
func (r lineRate) take(usedUntil, now time.Time) (time.Time, bool) {
	if usedUntil.Before(now) {
		usedUntil = now
	}
	if usedUntil.Sub(now) > time.Duration(r.burst-1)*r.pause {
		return usedUntil, false
	}
	return usedUntil.Add(r.pause), true
}

const (
	logTextBytes = 300         // of a text that a client may have chosen
	subjectsMax  = 1024        // that a Log remembers
	omittedDelay = time.Minute // after which omitted lines are counted in a line of their own
)

// Log writes lines of one kind about clients, at a bounded rate. Each kind has its own
// Log, so that a flood of one kind does not hide another.
type Log struct {
	logger  *slog.Logger
	message string
	changes bool // the lines report changes; otherwise they are warnings

	mu sync.Mutex // leaf
	// Guarded by mu.
	usedUntil time.Time
	subjects  map[uint64]time.Time // usedUntil by the hash of the subject
	omitted   int                  // lines since the last one that was written
	report    *time.Timer          // runs Flush; set while omitted is above 0
}

// Warnings returns a Log for warnings with this message.
func Warnings(logger *slog.Logger, message string) *Log {
	return &Log{logger: logger, message: message}
}

// Changes returns a Log for administrative changes with this message. It allows more lines than Warnings.
func Changes(logger *slog.Logger, message string) *Log {
	return &Log{logger: logger, message: message, changes: true}
}

// Subject identifies the user, the action and the resource of a line. The zero value has no rate of its own.
type Subject struct {
	User, Resource string
	Action         int
}

var subjectSeed = maphash.MakeSeed()

// kind returns the level and the rate of the lines.
func (l *Log) kind() (slog.Level, lineRate) {
	if l.changes {
		return slog.LevelInfo, changeRate
	}
	return slog.LevelWarn, warningRate
}

// Warn writes a line with the address of a client, the reason, and more pairs of name and text.
func (l *Log) Warn(client net.Addr, reason error, pairs ...string) {
	omitted, admitted := l.Admit(Subject{}, time.Now())
	if !admitted {
		return
	}
	var args []any
	if client != nil { // Otherwise no single client has caused it.
		args = append(args, "client", client.String())
	}
	args = append(args, "reason", Shorten(text.Plain(reason)))
	for ; len(pairs) >= 2; pairs = pairs[2:] {
		if pairs[1] != "" {
			args = append(args, pairs[0], Shorten(pairs[1]))
		}
	}
	l.Write(slog.LevelWarn, omitted, args)
}

// Write writes a line that Admit has allowed.
func (l *Log) Write(level slog.Level, omitted int, args []any) {
	if omitted > 0 {
		args = append(args, "omitted_before", omitted)
	}
	l.logger.Log(context.Background(), level, l.message, args...)
}

// Admit reports whether a line may be written now, and how many were omitted before it.
func (l *Log) Admit(about Subject, now time.Time) (omitted int, admitted bool) {
	_, rate := l.kind()
	key := maphash.Comparable(subjectSeed, about)
	l.mu.Lock()
	defer l.mu.Unlock()
	ofKind, kindAllows := rate.take(l.usedUntil, now)
	ofSubject, subjectAllows := subjectRate.take(l.subjects[key], now)
	if !kindAllows || !subjectAllows {
		if l.omitted++; l.report == nil {
			l.report = time.AfterFunc(omittedDelay, l.Flush)
		}
		return 0, false
	}
	if l.usedUntil = ofKind; about != (Subject{}) {
		l.remember(key, ofSubject, now)
	}
	return l.takeOmitted(), true
}

// remember stores the state of a subject if there is room. The caller holds mu.
func (l *Log) remember(key uint64, usedUntil, now time.Time) {
	if l.subjects == nil {
		l.subjects = map[uint64]time.Time{}
	}
	if len(l.subjects) >= subjectsMax {
		maps.DeleteFunc(l.subjects, func(_ uint64, until time.Time) bool { return until.Before(now) })
	}
	if _, known := l.subjects[key]; known || len(l.subjects) < subjectsMax {
		l.subjects[key] = usedUntil
	}
}

// takeOmitted returns the number of omitted lines and resets it. The caller holds mu.
func (l *Log) takeOmitted() int {
	if l.report != nil {
		l.report.Stop()
	}
	omitted := l.omitted
	l.omitted, l.report = 0, nil
	return omitted
}

// Flush writes how many lines were omitted since the last one.
func (l *Log) Flush() {
	l.mu.Lock()
	omitted := l.takeOmitted()
	l.mu.Unlock()
	if level, _ := l.kind(); omitted > 0 {
		l.Write(level, omitted, nil)
	}
}

// Shorten truncates a text that a client has chosen to a length that suits a log line.
func Shorten(text string) string {
	if len(text) <= logTextBytes {
		return text
	}
	return strings.ToValidUTF8(text[:logTextBytes], "") + "…"
}
