package broker

import (
	"context"
	"hash/maphash"
	"log/slog"
	"maps"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/text"
)

// lineRate allows a burst of lines, and then one line after each pause.
type lineRate struct {
	burst int
	pause time.Duration
}

// Rates of a clientLog, so that clients cannot fill the disk of the log.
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
	subjectsMax  = 1024        // that a clientLog remembers
	omittedDelay = time.Minute // after which omitted lines are counted in a line of their own
)

// clientLog writes lines of one kind about clients, at a bounded rate. Each kind has its own
// clientLog, so that a flood of one kind does not hide another.
type clientLog struct {
	logger  *slog.Logger
	message string
	changes bool // the lines report changes; otherwise they are warnings

	mu sync.Mutex // leaf
	// Guarded by mu.
	usedUntil time.Time
	subjects  map[uint64]time.Time // usedUntil by the hash of the subject
	omitted   int                  // lines since the last one that was written
	report    *time.Timer          // runs flush; set while omitted is above 0
}

// logSubject says who did what with which resource. The zero value has no rate of its own.
type logSubject struct {
	user, resource string
	action         int
}

var subjectSeed = maphash.MakeSeed()

// kind returns the level and the rate of the lines.
func (l *clientLog) kind() (slog.Level, lineRate) {
	if l.changes {
		return slog.LevelInfo, changeRate
	}
	return slog.LevelWarn, warningRate
}

// warn writes a line with the address of a client, the reason, and more pairs of name and text.
func (l *clientLog) warn(client net.Addr, reason error, pairs ...string) {
	omitted, admitted := l.admit(logSubject{}, time.Now())
	if !admitted {
		return
	}
	args := []any{"client", client.String(), "reason", shortened(text.Plain(reason))}
	for ; len(pairs) >= 2; pairs = pairs[2:] {
		if pairs[1] != "" {
			args = append(args, pairs[0], shortened(pairs[1]))
		}
	}
	l.write(slog.LevelWarn, omitted, args)
}

// write writes a line that admit has allowed.
func (l *clientLog) write(level slog.Level, omitted int, args []any) {
	if omitted > 0 {
		args = append(args, "omitted_before", omitted)
	}
	l.logger.Log(context.Background(), level, l.message, args...)
}

// admit reports whether a line may be written now, and how many were omitted before it.
func (l *clientLog) admit(about logSubject, now time.Time) (omitted int, admitted bool) {
	_, rate := l.kind()
	key := maphash.Comparable(subjectSeed, about)
	l.mu.Lock()
	defer l.mu.Unlock()
	ofKind, kindAllows := rate.take(l.usedUntil, now)
	ofSubject, subjectAllows := subjectRate.take(l.subjects[key], now)
	if !kindAllows || !subjectAllows {
		if l.omitted++; l.report == nil {
			l.report = time.AfterFunc(omittedDelay, l.flush)
		}
		return 0, false
	}
	if l.usedUntil = ofKind; about != (logSubject{}) {
		l.remember(key, ofSubject, now)
	}
	return l.takeOmitted(), true
}

// remember stores the state of a subject if there is room. The caller holds mu.
func (l *clientLog) remember(key uint64, usedUntil, now time.Time) {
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
func (l *clientLog) takeOmitted() int {
	if l.report != nil {
		l.report.Stop()
	}
	omitted := l.omitted
	l.omitted, l.report = 0, nil
	return omitted
}

// flush writes how many lines were omitted since the last one.
func (l *clientLog) flush() {
	l.mu.Lock()
	omitted := l.takeOmitted()
	l.mu.Unlock()
	if level, _ := l.kind(); omitted > 0 {
		l.write(level, omitted, nil)
	}
}

func shortened(text string) string {
	if len(text) <= logTextBytes {
		return text
	}
	return strings.ToValidUTF8(text[:logTextBytes], "") + "…"
}

// logClosed logs that the broker closes or refuses a connection. Any goroutine may call it.
func (c *conn) logClosed(reason error) { c.broker.closedLog.warn(c.net.RemoteAddr(), reason) }
