package clientlog

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestLog_BoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		l := Log{logger: slog.New(slog.NewTextHandler(&out, nil)), message: "refused"}
		client := &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 7}
		for range 1000 {
			l.Warn(client, errors.New("why"), "user", strings.Repeat("\n\x1b", 10_000))
		}
		if lines := strings.Count(out.String(), "\n"); lines != 50 || out.Len() > 50*1200 ||
			!strings.Contains(out.String(), "client=192.0.2.1:7 reason=why") {
			t.Fatalf("%d lines of %d bytes: %.200s", lines, out.Len(), &out)
		}
		out.Reset()
		time.Sleep(time.Second)
		l.Warn(client, errors.New("why"))
		l.Warn(client, errors.New("why"))
		l.Flush()
		if lines := strings.Split(out.String(), "\n"); len(lines) != 3 ||
			!strings.HasSuffix(lines[0], "omitted_before=950") || !strings.HasSuffix(lines[1], "omitted_before=1") {
			t.Errorf("a second later: %s", &out)
		}
	})
}

// TestLog_RepeatedSubject: a client that repeats a request does not hide the lines about others,
// and the number of its omitted lines is written even if no further line follows.
func TestLog_RepeatedSubject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines lockedBuffer
		l := Log{logger: slog.New(slog.NewTextHandler(&lines, nil)), message: "denied"}
		admitted := func(user string) bool {
			_, ok := l.Admit(Subject{User: user}, time.Now())
			return ok
		}
		n := 0
		for range 1000 {
			if admitted("repeats") {
				n++
			}
		}
		time.Sleep(omittedDelay + time.Second)
		if got := lines.String(); n != subjectRate.burst || !strings.HasSuffix(got, "msg=denied omitted_before=990\n") {
			t.Errorf("%d lines were admitted, and then the log has %q", n, got)
		}
		for range 1000 {
			admitted("repeats")
		}
		if !admitted("other") {
			t.Error("the line about another user is omitted")
		}
		for i := range 20 * subjectsMax {
			admitted(strconv.Itoa(i))
			time.Sleep(100 * time.Millisecond)
		}
		if l.Flush(); len(l.subjects) > subjectsMax {
			t.Errorf("%d subjects are remembered", len(l.subjects))
		}
	})
}

// lockedBuffer is a log that the test reads while a timer writes it.
type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
