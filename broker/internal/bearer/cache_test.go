package bearer

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/test/openid"
	"github.com/oncelog/oncelog/internal/vfs"
)

// sleep advances the clock, and waits for the work that is due.
func sleep(d time.Duration) {
	synctest.Sleep(d)
}

func TestKeys_Rotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := openid.New("ES256")
		p.Lifetime.Store(24 * 3600)
		v, first := run(t, optionsFor(p), SavedKeys{}), p.Token("alice", nil)
		v.expect("the first key", first, nil)

		p.Publish(openid.NewKey("ES256"), p.Key())
		v.expect("a new key, right after a request", p.Token("alice", nil), nil)
		v.expect("the first key next to it", first, nil)

		p.Publish(p.Key())
		sleep(time.Hour)
		requests := p.KeyRequests.Load()
		v.expect("a removed key, after the refresh", first, errUnknownKey)
		if requests != 3 {
			t.Errorf("%d requests, want one at the start, one for the new key and one after an hour", requests)
		}

		for _, id := range []string{p.Key().KeyID, ""} {
			next := openid.NewKey("ES256")
			next.KeyID = id
			p.Publish(next)
			v.expect(fmt.Sprintf("a new key with the id %q", id), p.Token("alice", nil), nil)
		}

		last := p.Token("alice", nil)
		p.Publish()
		sleep(time.Hour)
		v.expect("after the provider has removed all keys", last, errUnknownKey)
	})
}

// TestKeys_UnknownIDs: for a minute, 20 clients present tokens with invented key ids without a pause.
func TestKeys_UnknownIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := openid.New("ES256")
		v, end := run(t, optionsFor(p), SavedKeys{}), time.Now().Add(time.Minute)
		var clients sync.WaitGroup
		for client := range 20 {
			clients.Go(func() {
				time.Sleep(time.Duration(client) * 97 * time.Millisecond)
				for i := 0; time.Now().Before(end); i++ {
					v.expect("an invented id", encoded(openid.Claims{"alg": "ES256", "kid": fmt.Sprint(client, "-", i)})+".e30.AAAA", errUnknownKey)
				}
			})
		}
		time.Sleep(21 * time.Second)
		began := time.Now()
		if v.expect("a known key", p.Token("alice", nil), nil); time.Since(began) > 0 {
			t.Errorf("a token with a known key waited for %v", time.Since(began))
		}
		p.Publish(openid.NewKey("ES256"))
		v.expect("a key that is new meanwhile", p.Token("alice", nil), nil)
		clients.Wait()
		if n := p.KeyRequests.Load(); n > 32 {
			t.Errorf("the provider got %d requests, want at most one in 2 s", n)
		}
	})
}

// TestKeys_ProviderFails: whatever a provider does instead of answering, the known keys stay, a token with another
// key gets no verdict, and all waits end.
func TestKeys_ProviderFails(t *testing.T) {
	answer := func(text string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(text)) }
	}
	redirect := func(to string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, to, http.StatusFound) }
	}
	for i, c := range []struct {
		fault http.HandlerFunc
		logs  string
	}{
		{func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(503) }, "status 503"},
		{func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, "deadline exceeded"},
		{answer("<html>"), "not a JSON Web Key Set"},
		{answer("{}"), "not a JSON Web Key Set"},
		{answer(""), "not a JSON Web Key Set"},
		{answer(`{"keys":[]}` + strings.Repeat(" ", 1<<20)), "larger than 1 MiB"},
		{redirect("/again"), "more than 3 times"},
		{redirect("http://login.example/keys"), "without TLS"},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := openid.New("ES256")
			var failing atomic.Bool
			o := optionsFor(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if failing.Load() {
					c.fault(w, r)
				} else {
					p.ServeHTTP(w, r)
				}
			}))
			o.KeysURL, o.Refresh, o.RetryBackoff = "https://user:hunter2@login.example/keys?key=hunter2", time.Minute, 5*time.Second
			v, known := run(t, o, SavedKeys{}), p.Token("alice", nil)
			v.expect("before the fault", known, nil)
			failing.Store(true)
			p.Publish(openid.NewKey("ES256"))
			sleep(3 * time.Minute)
			began := time.Now()
			v.expect(fmt.Sprint("fault ", i, ", a known key"), known, nil)
			v.expect(fmt.Sprint("fault ", i, ", a new key"), p.Token("alice", nil), ErrUnavailable)
			if waited := time.Since(began); waited > 5*time.Second {
				t.Errorf("fault %d: the tokens waited for %v", i, waited)
			}
			failing.Store(false)
			sleep(20 * time.Second)
			v.expect(fmt.Sprint("after fault ", i), p.Token("alice", nil), nil)
			v.stop()
			if log := v.log.String(); !strings.Contains(log, c.logs) || strings.Contains(log, "hunter2") || strings.Count(log, "level=WARN") > 3 {
				t.Errorf("fault %d: want %q at most once a minute, and no secret, in\n%s", i, c.logs, log)
			}
		})
	}
}

func TestKeys_Backoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var times []int64
		o := optionsFor(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			times = append(times, time.Since(began).Milliseconds())
			w.WriteHeader(500)
		}))
		o.RetryBackoffMax = 500 * time.Millisecond
		v := run(t, o, SavedKeys{})
		sleep(2 * time.Second)
		v.stop()
		if want := []int64{0, 100, 300, 700, 1200, 1700}; !slices.Equal(times, want) {
			t.Errorf("requests at %d ms, want %d", times, want)
		}
	})
}

// TestKeys_Saved: after a restart, the saved keys apply only until the provider answers.
func TestKeys_Saved(t *testing.T) {
	saved := SavedKeys{FS: vfs.Machine(), Path: filepath.Join(t.TempDir(), "keys")}
	synctest.Test(t, func(t *testing.T) {
		p := openid.New("ES256")
		token := p.Token("alice", nil)
		restarted := func(what string, want error) string {
			t.Helper()
			v := run(t, optionsFor(p), saved)
			v.expect(what, token, want)
			v.stop()
			return v.log.String()
		}
		p.Down.Store(true)
		restarted("the provider has never answered", ErrUnavailable)
		p.Down.Store(false)
		restarted("the provider answers", nil)
		p.Down.Store(true)
		restarted("the provider is down", nil)
		p.Down.Store(false)
		p.Publish(openid.NewKey("ES256"))
		restarted("the provider has removed the key", errUnknownKey)
		p.Down.Store(true)
		restarted("the provider is down after that", ErrUnavailable)

		token = p.Token("alice", nil)
		mustSucceed(t, os.WriteFile(saved.Path, []byte(`{"keys":`), 0o600))
		if log := restarted("the file is damaged", ErrUnavailable); !strings.Contains(log, "cannot read the saved keys") {
			t.Errorf("the log has %s", log)
		}
		p.Down.Store(false)
		saved.Path = filepath.Join(saved.Path+".absent", "keys")
		if log := restarted("the file cannot be written", nil); !strings.Contains(log, "cannot save the keys") {
			t.Errorf("the log has %s", log)
		}
	})
}

func TestKeys_File(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.json")
	o := Options{KeysFile: file, Issuer: openid.Issuer, Audiences: []string{openid.Audience}}
	write := func(content []byte) { mustSucceed(t, os.WriteFile(file, content, 0o600)) }
	if _, err := New(o); err == nil {
		t.Error("a missing file is accepted")
	}
	for _, content := range [][]byte{nil, openid.KeySet(), bytes.Repeat([]byte(" "), 1<<20+1)} {
		write(content)
		if _, err := New(o); err == nil {
			t.Errorf("a file of %d bytes without keys is accepted", len(content))
		}
	}
	synctest.Test(t, func(t *testing.T) {
		p := openid.New("ES256")
		write(openid.KeySet(p.Key()))
		v, first := run(t, o, SavedKeys{}), p.Token("alice", nil)
		v.expect("the first key", first, nil)
		write([]byte(`{"keys":[`))
		sleep(time.Second)
		v.expect("while the file is half written", first, nil)
		p.Publish(openid.NewKey("ES256"))
		write(openid.KeySet(p.Key()))
		sleep(time.Second)
		v.expect("a removed key", first, errUnknownKey)
		v.expect("a new key", p.Token("alice", nil), nil)
	})
}

// TestKeys_Stop: a token does not wait for a validator that has stopped.
func TestKeys_Stop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		v, began := run(t, optionsFor(hangs), SavedKeys{}), time.Now()
		time.AfterFunc(time.Second, v.stop)
		if v.expect("during the stop", openid.New("ES256").Token("alice", nil), ErrUnavailable); time.Since(began) != time.Second {
			t.Errorf("the token waited for %v, want 1s", time.Since(began))
		}
	})
}
