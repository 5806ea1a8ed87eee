package transport

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"
	"unicode"
)

// Limits of a refusalLog: a node with a wrong key tries again for ever.
const (
	logPeriod   = time.Minute
	logLinesMax = 100 // in a period
)

// refusalLog writes each kind of line about a host once in a period.
type refusalLog struct {
	logger *slog.Logger

	mu sync.Mutex // leaf
	// Guarded by mu.
	began   time.Time
	written map[string]bool
	omitted int
}

func newRefusalLog(logger *slog.Logger) *refusalLog {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	return &refusalLog{logger: logger, written: map[string]bool{}}
}

func (l *refusalLog) warn(message, address string, reason error) {
	text := fmt.Sprintf("%.500s", reason)
	withoutNumbers := strings.Join(strings.FieldsFunc(text, unicode.IsDigit), "") // such as ports
	omitted, admitted := l.admit(message + hostOf(address) + withoutNumbers)
	if !admitted {
		return
	}
	args := []any{"address", address, "reason", text}
	if omitted > 0 {
		args = append(args, "omitted_before", omitted)
	}
	l.logger.Warn(message, args...)
}

// admit reports whether a line may be written now, and how many were omitted before it.
func (l *refusalLog) admit(key string) (omitted int, admitted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.began) > logPeriod {
		l.began = time.Now()
		clear(l.written)
	}
	if l.written[key] || len(l.written) >= logLinesMax {
		l.omitted++
		return 0, false
	}
	l.written[key] = true
	omitted, l.omitted = l.omitted, 0
	return omitted, true
}
