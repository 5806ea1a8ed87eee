package broker

import (
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/text"
)

// Limits of a clientLog, so that clients cannot fill the disk of the log.
const (
	logBurst     = 50          // lines in a row
	logPause     = time.Second // between further lines
	logTextBytes = 300         // of a text that a client may have chosen
)

// clientLog writes warnings of one kind about clients, at a bounded rate. Each kind has its own
// clientLog, so that a flood of one kind does not hide another.
type clientLog struct {
	logger  *slog.Logger
	message string

	mu sync.Mutex // leaf
	// Guarded by mu.
	usedUntil time.Time // each line adds logPause
	omitted   int       // lines since the last one that was written
}

// warn writes a line with the address of a client, the reason, and more pairs of name and text.
func (l *clientLog) warn(client net.Addr, reason error, pairs ...string) {
	omitted, admitted := l.admit(time.Now())
	if !admitted {
		return
	}
	args := []any{"client", client.String(), "reason", shortened(text.Plain(reason))}
	for ; len(pairs) >= 2; pairs = pairs[2:] {
		if pairs[1] != "" {
			args = append(args, pairs[0], shortened(pairs[1]))
		}
	}
	if omitted > 0 {
		args = append(args, "omitted_before", omitted)
	}
	l.logger.Warn(l.message, args...)
}

// admit reports whether a line may be written now, and how many were omitted before it.
func (l *clientLog) admit(now time.Time) (omitted int, admitted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.usedUntil.Before(now) {
		l.usedUntil = now
	}
	if l.usedUntil.Sub(now) > (logBurst-1)*logPause {
		l.omitted++
		return 0, false
	}
	l.usedUntil = l.usedUntil.Add(logPause)
	omitted, l.omitted = l.omitted, 0
	return omitted, true
}

// flush writes how many lines were omitted since the last one.
func (l *clientLog) flush() {
	l.mu.Lock()
	omitted := l.omitted
	l.omitted = 0
	l.mu.Unlock()
	if omitted > 0 {
		l.logger.Warn(l.message, "omitted_before", omitted)
	}
}

func shortened(text string) string {
	if len(text) <= logTextBytes {
		return text
	}
	return strings.ToValidUTF8(text[:logTextBytes], "") + "…"
}

// logChange logs what a request has changed, and who sent it, unless err says that it has not.
// It returns err.
func (c *call) logChange(err error, what string, pairs ...any) error {
	if err == nil {
		c.logger.Info(what, append(pairs, "by", c.user, "client", c.ip(), "client_id", shortened(c.clientID))...)
	}
	return err
}

// logClosed logs that the broker closes or refuses a connection. Any goroutine may call it.
func (c *conn) logClosed(reason error) { c.broker.closedLog.warn(c.net.RemoteAddr(), reason) }
