package admin

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"
	"time"
)

// waitUntil waits again and again, until done is closed.
func waitUntil(done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case <-time.After(time.Millisecond):
		}
	}
}

func TestProfiles_WaitsAreRecordedDuringARequest(t *testing.T) {
	mux := http.NewServeMux()
	profileRoutes(mux, false)
	get := func(path string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/debug/pprof/"+path, nil))
		return w
	}
	done := make(chan struct{})
	defer close(done)
	go waitUntil(done)
	unzipped, err := gzip.NewReader(get("block?seconds=1").Body)
	if err != nil {
		t.Fatal(err)
	}
	if profile, err := io.ReadAll(unzipped); err != nil || !bytes.Contains(profile, []byte("admin.waitUntil")) {
		t.Errorf("the profile lacks the function that waits: %v", err)
	}

	const readOnly = -1 // as a rate, it changes nothing
	mutexWaits.add(1)   // a request that outlasts the next
	if code := get("mutex?seconds=none").Code; code != http.StatusBadRequest || runtime.SetMutexProfileFraction(readOnly) == 0 {
		t.Errorf("status %d; or the end of one request has ended the recording of another", code)
	}
	if mutexWaits.add(-1); runtime.SetMutexProfileFraction(readOnly) != 0 {
		t.Error("locks are recorded without a request")
	}
}
