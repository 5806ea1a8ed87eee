package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/bench"
)

// withEngine returns settings whose rounds are a shell script. The bare rate of their row is 305,176 in a second.
func withEngine(t *testing.T, script string) settings {
	engine := filepath.Join(t.TempDir(), "engine")
	if err := os.WriteFile(engine, []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return settings{cores: 32, gbps: 5, rows: "16384/16/64", rounds: 1, timeout: time.Minute, engine: engine, format: "text", check: true}
}

func TestRun_Verdict(t *testing.T) {
	const slow = `echo '{"Rate": 100000, "P99": 700000}'`
	for _, c := range []struct {
		name, script string
		change       func(*settings)
		line         string
		want         error
	}{
		{"met", `echo '{"Rate": 125000, "P99": 700000}'`, func(*settings) {}, "125000 2048 0.410 0.400 700 µs yes", nil},
		{"missed", slow, func(*settings) {}, "100000 1638 0.328 0.400 700 µs NO", errMissed},
		{"unchecked", slow, func(s *settings) { s.check = false }, "0.328 0.400 700 µs NO", nil},
		{"few cores", slow, func(s *settings) { s.cores = 8 }, "0.328 - 700 µs -", nil},
		{"another drive", slow, func(s *settings) { s.gbps = 10 }, "0.164 - 700 µs -", nil},
		{"another row", slow, func(s *settings) { s.rows = "16384/8/64" }, "0.328 - 700 µs -", nil},
	} {
		s := withEngine(t, c.script)
		c.change(&s)
		var out bytes.Buffer
		err := s.run(t.Context(), &out)
		got := strings.Join(strings.Fields(out.String()), " ")
		if !errors.Is(err, c.want) || !strings.HasSuffix(got, c.line) || !strings.Contains(got, "never compared with a real server") {
			t.Errorf("%s: got %v and\n%s\nwant %v and the line %s", c.name, err, &out, c.want, c.line)
		}
	}
}

func TestRun_JSON(t *testing.T) {
	s := withEngine(t, `echo '{"Rate": 125000}'`)
	s.format = "json"
	var out bytes.Buffer
	if err := s.run(t.Context(), &out); err != nil {
		t.Fatal(err)
	}
	r, err := bench.ReadReport(&out)
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Results) != 2 || r.Results[0].Measured.Median != 2048 || r.Results[1].Measured.Median != 5000 {
		t.Errorf("got %+v, want 2048 and 5000 MB/s", r.Results)
	}
}

func TestRun_EndsAStalledRound(t *testing.T) {
	s := withEngine(t, "trap 'exit 2' QUIT; while :; do :; done")
	s.timeout = 200 * time.Millisecond
	if err := s.run(t.Context(), &bytes.Buffer{}); !errors.Is(err, errStalled) {
		t.Errorf("got %v, want %v", err, errStalled)
	}
}

func TestRun_ShowsTheErrorOfARound(t *testing.T) {
	s := withEngine(t, `printf '\0\0PB12345678\0\0\0\4disk\0\0PB12345678\0\0\0\5 full' >&2; exit 1`)
	if err := s.run(t.Context(), &bytes.Buffer{}); err == nil || !strings.HasSuffix(err.Error(), "\ndisk full") {
		t.Errorf("got %q, want the round's message without headers", err)
	}
}
