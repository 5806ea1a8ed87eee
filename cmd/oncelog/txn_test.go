package main

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// openStore returns a store in use, with an ongoing transaction in two partitions that also has
// an offset of a group, which is after a committed one.
func openStore(t *testing.T) (dir string, s *oncelog.Store, tx *oncelog.Txn) {
	t.Helper()
	dir = t.TempDir()
	s, err := oncelog.Open(dir, oncelog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	if err := s.CreateTopic(t.Context(), "bills", oncelog.TopicConfig{Partitions: 2}); err != nil {
		t.Fatal(err)
	}
	p, err := s.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "billing"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close(t.Context()) })
	for n := range 2 {
		if tx, err = p.Begin(t.Context()); err != nil {
			t.Fatal(err)
		}
		for index := range int32(2) {
			if _, err := tx.SendTo(t.Context(), oncelog.TopicPartition{Topic: "bills", Index: index}, oncelog.Message{Value: []byte("1")}); err != nil {
				t.Fatal(err)
			}
		}
		if err := p.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := tx.SendOffsets(t.Context(), "billers", oncelog.OffsetOf(oncelog.TopicPartition{Topic: "bills"}, 1)); err != nil {
			t.Fatal(err)
		}
		if n == 0 {
			if err := tx.Commit(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	return dir, s, tx
}

// TestTxn_DirectoryInUse checks that a directory in use is read and does not change, and that
// commands that write are refused.
func TestTxn_DirectoryInUse(t *testing.T) {
	sample.Slow(t)
	dir, s, tx := openStore(t)
	if err := s.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	before := contentsOf(t, dir)
	kinds, stderr, code := runJSON(t, "txn", "list", dir)
	if code != ui.ExitOK || stderr != "" || len(kinds["transaction"]) != 1 {
		t.Fatalf("exit code %d, %s, %v", code, stderr, kinds)
	}
	one := kinds["transaction"][0]
	if one.Text("transactional_id") != "billing" || one.Text("state") != "Ongoing" || one.Text("partitions") != "3" {
		t.Errorf("%v, want billing, open in 3 partitions", one)
	}
	kinds, stderr, code = runJSON(t, "txn", "describe", dir, "billing")
	if code != ui.ExitOK || stderr != "" || len(kinds["partition"]) != 3 {
		t.Errorf("exit code %d, %s, %v", code, stderr, kinds)
	}
	for _, p := range kinds["partition"] {
		// Before it there are one record and one marker in each partition.
		if p.Text("first_offset") != "2" || p.Text("last_stable") != "2" || p.Text("log_end") != "3" || p.Text("held_records") != "1" || p.Text("holds_back") != "true" {
			t.Errorf("%v, want one record held back at offset 2", p)
		}
	}
	kinds, stderr, code = runJSON(t, "group", "describe", dir, "billers")
	if code != ui.ExitOK || stderr != "" || len(kinds["offset"]) != 1 || len(kinds["pending"]) != 1 {
		t.Fatalf("exit code %d, %s, %v", code, stderr, kinds)
	}
	if o := kinds["offset"][0]; o.Text("offset") != "1" || o.Text("log_end") != "3" || o.Text("lag") != "1" {
		t.Errorf("%v, want offset 1, end 3, lag 1", o)
	}
	if p := kinds["pending"][0]; p.Text("pending_offset") != "1" || p.Text("transactional_id") != "billing" {
		t.Errorf("%v, want offset 1 of billing", p)
	}
	if kinds, stderr, code := runJSON(t, "group", "list", dir); code != ui.ExitOK || stderr != "" || len(kinds["group"]) != 1 {
		t.Errorf("group list: exit code %d, %s, %v", code, stderr, kinds)
	}
	later := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	if kinds, stderr, code := runJSON(t, "txn", "hanging", dir, "--at", later); code != ui.ExitOK || stderr != "" || len(kinds["hanging"]) > 0 {
		t.Errorf("hanging: exit code %d, %s, %v", code, stderr, kinds)
	}
	if _, stderr, code := runJSON(t, "txn", "abort", dir, "billing"); code != ui.ExitFailed ||
		!strings.Contains(stderr, "has it open already") || !strings.HasSuffix(stderr, "or end the transaction there; nothing was changed\n") {
		t.Errorf("abort: exit code %d, %s", code, stderr)
	}
	if after := contentsOf(t, dir); !maps.Equal(before, after) {
		t.Error("the directory has changed")
	}
	if err := tx.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	if kinds, _, _ := runJSON(t, "txn", "list", dir, "--state", "CompleteCommit"); len(kinds["transaction"]) != 1 {
		t.Errorf("after the commit: %v", kinds)
	}
}

// TestTxn_CrashedDirectory: after kill -9 with a journal, ongoing transactions are shown as
// they were, and abort recovers the directory and ends them.
func TestTxn_CrashedDirectory(t *testing.T) {
	sample.Slow(t)
	dir, s, _ := openStore(t)
	if err := s.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	crashed := filepath.Join(t.TempDir(), "crashed")
	if err := os.CopyFS(crashed, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	before := contentsOf(t, crashed)
	kinds, stderr, code := runJSON(t, "txn", "describe", crashed, "billing")
	if code != ui.ExitOK || stderr != "" || len(kinds["partition"]) != 3 || kinds["transaction"][0].Text("state") != "Ongoing" {
		t.Fatalf("exit code %d, %s, %v", code, stderr, kinds)
	}
	if after := contentsOf(t, crashed); !maps.Equal(before, after) {
		t.Error("describe changed the directory")
	}
	kinds, stderr, code = runJSON(t, "txn", "abort", crashed, "billing")
	if code != ui.ExitOK || !strings.Contains(stderr, "was not stopped cleanly: it was recovered") || kinds["transaction"][0].Text("state") != "CompleteAbort" {
		t.Fatalf("exit code %d, %s, %v", code, stderr, kinds)
	}
	for _, p := range kinds["partition"] {
		// The record of the transaction, and its marker.
		if p.Text("last_stable") != "4" || p.Text("log_end") != "4" {
			t.Errorf("%v, want nothing held back before offset 4", p)
		}
	}
	kinds, stderr, code = runJSON(t, "group", "describe", crashed, "billers", "--isolation", "read_committed")
	if code != ui.ExitOK || stderr != "" || len(kinds["pending"]) > 0 || kinds["offset"][0].Text("offset") != "1" || kinds["offset"][0].Text("lag") != "0" {
		t.Errorf("exit code %d, %s, %v", code, stderr, kinds)
	}
	if kinds, stderr, code := runJSON(t, "verify", crashed); code != ui.ExitOK || kinds["summary"][0].Text("verdict") != "sound" {
		t.Errorf("verify: exit code %d, %s, %v", code, stderr, kinds)
	}
}

// TestTxn_MissingPartition checks that the other partitions are printed and ended, and the
// missing one is reported.
func TestTxn_MissingPartition(t *testing.T) {
	live, s, _ := openStore(t)
	if err := s.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "crashed")
	if err := os.CopyFS(dir, os.DirFS(live)); err != nil {
		t.Fatal(err)
	}
	away := filepath.Join(t.TempDir(), "bills-0")
	if err := os.Rename(filepath.Join(dir, "bills-0"), away); err != nil {
		t.Fatal(err)
	}
	missing := "bills-0: partition directory missing: bills-0; put it back, or delete the topic"
	kinds, stderr, code := runJSON(t, "txn", "describe", dir, "billing")
	if code != ui.ExitDamaged || stderr != "oncelog: "+missing+"\n" || len(kinds["partition"]) != 3 ||
		kinds["partition"][1].Text("log_end") != "null" || kinds["partition"][2].Text("first_offset") != "2" {
		t.Errorf("describe: exit code %d, %s, %v", code, stderr, kinds)
	}
	kinds, stderr, code = runJSON(t, "group", "describe", dir, "billers")
	if code != ui.ExitDamaged || stderr != "oncelog: "+missing+"\n" || len(kinds["pending"]) != 1 || kinds["offset"][0].Text("lag") != "null" {
		t.Errorf("group: exit code %d, %s, %v", code, stderr, kinds)
	}
	if kinds, stderr, code := runJSON(t, "txn", "hanging", dir); code != ui.ExitDamaged || stderr != "oncelog: "+missing+"\n" || len(kinds["hanging"]) > 0 {
		t.Errorf("hanging: exit code %d, %s, %v", code, stderr, kinds)
	}
	kinds, stderr, code = runJSON(t, "txn", "abort", dir, "billing")
	if code != ui.ExitDamaged || kinds["transaction"][0].Text("state") != "PrepareAbort" || len(kinds["partition"]) != 2 ||
		!strings.Contains(stderr, "oncelog: bills-0: the transaction is aborted and stays open here until a store is opened that can write the marker: ") {
		t.Errorf("abort: exit code %d, %s, %v", code, stderr, kinds)
	}
	// Once it is restored, its transaction ends when a program opens the directory.
	if err := os.Rename(away, filepath.Join(dir, "bills-0")); err != nil {
		t.Fatal(err)
	}
	again, err := oncelog.Open(dir, oncelog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := again.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if kinds, stderr, code := runJSON(t, "txn", "describe", dir, "billing"); code != ui.ExitOK || kinds["transaction"][0].Text("state") != "CompleteAbort" {
		t.Errorf("in place again: exit code %d, %s, %v", code, stderr, kinds)
	}
}
