package broker

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestClientLog_BoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		l := clientLog{logger: slog.New(slog.NewTextHandler(&out, nil)), message: "refused"}
		client := &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 7}
		for range 1000 {
			l.warn(client, errors.New("why"), "user", strings.Repeat("\n\x1b", 10_000))
		}
		if lines := strings.Count(out.String(), "\n"); lines != 50 || out.Len() > 50*1200 || !strings.Contains(out.String(), "client=192.0.2.1:7 reason=why") {
			t.Fatalf("%d lines of %d bytes: %.200s", lines, out.Len(), &out)
		}
		out.Reset()
		time.Sleep(time.Second)
		l.warn(client, errors.New("why"))
		l.warn(client, errors.New("why"))
		l.flush()
		if lines := strings.Split(out.String(), "\n"); len(lines) != 3 || !strings.HasSuffix(lines[0], "omitted_before=950") || !strings.HasSuffix(lines[1], "omitted_before=1") {
			t.Errorf("a second later: %s", &out)
		}
	})
}
