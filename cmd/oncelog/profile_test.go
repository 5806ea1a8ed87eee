package main

import (
	"context"
	"crypto/tls"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// mustRun runs a command line that must succeed, and returns both of its outputs.
func mustRun(t *testing.T, line string) string {
	t.Helper()
	var out strings.Builder
	if code := run(strings.Fields(line), &out, &out); code != 0 {
		t.Fatalf("%s: exit status %d\n%s", line, code, &out)
	}
	return out.String()
}

// TestProfile_TLSFromAnotherDirectory saves relative paths, and checks the modes of the files.
func TestProfile_TLSFromAnotherDirectory(t *testing.T) {
	pem := clitest.PEMFile(t, 1)
	pair, err := tls.X509KeyPair(pem, pem)
	noError(t, err)
	b, err := broker.Start("", broker.Options{Listeners: []broker.Listener{{
		TLS: &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert},
	}}})
	noError(t, err)
	defer b.Close(context.Background())
	profiles := filepath.Join(t.TempDir(), "oncelog", "profiles")
	t.Setenv(settings.ProfileDirVariable, profiles)
	t.Chdir(t.TempDir())
	noError(t, os.WriteFile("store.pem", pem, 0o600))

	mustRun(t, "profile save tls --select --truststore store.pem --keystore ./store.pem --server "+b.Addr())
	t.Chdir(t.TempDir())
	mustRun(t, "topic create orders")

	entries, err := os.ReadDir(profiles)
	if err != nil || len(entries) != 2 {
		t.Errorf("the directory has %v, want the profile and the selection: %v", entries, err)
	}
	for name, want := range map[string]fs.FileMode{".": 0o700, "tls.properties": 0o600, "selected": 0o600} {
		info, err := os.Stat(filepath.Join(profiles, name))
		noError(t, err)
		if got := info.Mode().Perm(); got != want && runtime.GOOS != "windows" {
			t.Errorf("%s has the mode %o, want %o", name, got, want)
		}
	}
}

// TestProfile_EveryCommandWithServer also checks that --profile of bench still names a directory.
func TestProfile_EveryCommandWithServer(t *testing.T) {
	eachCommand(newRootCommand(), func(cmd *cobra.Command, words []string) {
		connects := cmd.Flag("server") != nil && words[0] != "profile"
		flag := cmd.Flag("profile")
		if takes := flag != nil && strings.Contains(flag.Usage, "saved connection"); takes != connects {
			t.Errorf("%s: takes --server: %v, takes a saved connection: %v", cmd.CommandPath(), connects, takes)
		}
	})
}
