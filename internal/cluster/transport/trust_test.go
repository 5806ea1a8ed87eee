package transport

import (
	"io"
	"testing"
)

func TestTrust_EndsTheConnectionsOfARemovedHost(t *testing.T) {
	ours := authority()
	removed, staying, target := start(t, ours("127.0.0.9")), start(t, ours("127.0.0.1")), start(t, ours("127.0.0.1"))
	target.Trust([]string{"127.0.0.1:1", "127.0.0.9:1"})
	echoes := func(s io.ReadWriter) bool {
		_, err := s.Write([]byte("x"))
		if err == nil {
			_, err = s.Read(make([]byte, 1))
		}
		return err == nil
	}
	ended, kept := must(removed.Dial(t.Context(), target.address)), must(staying.Dial(t.Context(), target.address))
	defer ended.Close()
	defer kept.Close()
	if !echoes(ended) {
		t.Fatal("a trusted host is not served")
	}
	target.Trust([]string{"127.0.0.1:1"})
	if echoes(ended) || !echoes(kept) {
		t.Error("want the stream of the removed host closed, and the other one open")
	}
	if err := removed.greet(target, "hello"); err == nil {
		t.Error("the removed host can connect again")
	}
	target.awaitLine(t, "its node was removed")
}
