package admin

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"
)

// listenWith serves routes with limits on a loopback address, which it returns.
func listenWith(t *testing.T, l limits, routes http.Handler) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	server := l.server(routes)
	go server.Serve(listener) // ends with the test
	t.Cleanup(func() { server.Close() })
	return listener.Addr().String()
}

func dial(t *testing.T, address, request string) net.Conn {
	c, err := net.Dial("tcp", address)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	must(t, c.SetDeadline(time.Now().Add(time.Minute)))
	_, err = io.WriteString(c, request)
	must(t, err)
	return c
}

func fetch(t *testing.T, url string) (status int, body []byte) {
	resp, err := http.Get(url)
	must(t, err)
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, body
}

// TestLimits_ClientDoesNotRead: the response to a client that does not read ends.
func TestLimits_ClientDoesNotRead(t *testing.T) {
	t.Parallel()
	ended := make(chan error, 1)
	address := listenWith(t, limits{connections: 4, transfer: 3 * time.Second}, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		var err error
		for part := make([]byte, 1<<20); err == nil; {
			_, err = w.Write(part)
		}
		ended <- err
	}))
	dial(t, address, "GET / HTTP/1.1\r\nHost: a\r\n\r\n")
	select {
	case err := <-ended:
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Error("the handler still writes")
	}
}

// TestLimits_LongProfile: a profile may take longer than other responses.
func TestLimits_LongProfile(t *testing.T) {
	t.Parallel()
	address := listenWith(t, limits{connections: 4, transfer: 3 * time.Second}, new(Admin).routes(Options{Logger: slog.New(slog.DiscardHandler)}))
	began := time.Now()
	if status, body := fetch(t, "http://"+address+"/debug/pprof/profile?seconds=4"); status != http.StatusOK || len(body) == 0 || time.Since(began) < 4*time.Second {
		t.Errorf("status %d with %d bytes after %v", status, len(body), time.Since(began))
	}
}

// TestLimits_Connections: held connections are closed, the oldest first, and a probe is still answered.
func TestLimits_Connections(t *testing.T) {
	address := listenWith(t, limits{connections: 4, transfer: time.Hour}, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "ok") }))
	var held []net.Conn
	for range 20 {
		held = append(held, dial(t, address, ""))
	}
	if status, _ := fetch(t, "http://"+address); status != http.StatusOK {
		t.Errorf("the probe gets status %d", status)
	}
	for i, c := range held[:len(held)-3] {
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("connection %d is still open", i)
		}
	}
}

// TestLimits_Surveys: requests that hang do not pile up.
func TestLimits_Surveys(t *testing.T) {
	entered, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	handler := limits{surveys: 1}.surveying()(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		close(entered)
		<-release
	}))
	go handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil))
	<-entered
	w := httptest.NewRecorder()
	if handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil)); w.Code != http.StatusServiceUnavailable {
		t.Errorf("the second request gets status %d", w.Code)
	}
}
