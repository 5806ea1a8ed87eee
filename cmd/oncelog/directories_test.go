package main

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// splitBroker copies a directory of Kafka with a decided transaction without a marker to a
// broker with two directories. The transaction log is in the second one.
func splitBroker(t *testing.T) (whole, first, second string) {
	t.Helper()
	whole = filepath.Join("..", "..", "testdata", "kafka-4.1.2", "unclean-prepare", "crashed", "data")
	first, second = filepath.Join(t.TempDir(), "d1"), filepath.Join(t.TempDir(), "d2")
	if err := os.CopyFS(first, os.DirFS(whole)); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(second, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"__transaction_state-0", "__transaction_state-1"} {
		if err := os.Rename(filepath.Join(first, name), filepath.Join(second, name)); err != nil {
			t.Fatal(err)
		}
	}
	return whole, first, second
}

func TestDirectories_OfOneBroker(t *testing.T) {
	whole, first, second := splitBroker(t)
	for _, args := range [][]string{{"txn", "list"}, {"txn", "describe", "stopped-4"}, {"txn", "hanging"}, {"txn", "hanging", "--topic", "orders"}} {
		with := func(dirs ...string) []string {
			return append(append([]string{args[0], args[1]}, dirs...), append(args[2:], "--at", "2027-01-01T00:00:00Z")...)
		}
		want, wantStderr, wantCode := runJSON(t, with(whole)...)
		got, stderr, code := runJSON(t, with(first, second)...)
		if code != wantCode || stderr != wantStderr || !reflect.DeepEqual(got, want) {
			t.Errorf("%v: %v, %s, exit code %d; of the whole directory %v, %s, exit code %d", args, got, stderr, code, want, wantStderr, wantCode)
		}
	}
	if kinds, _, _ := runJSON(t, "txn", "describe", first, second, "stopped-4"); len(kinds["partition"]) != 2 {
		t.Errorf("describe shows %v, want the 2 partitions of Kafka's transaction", kinds)
	}
}

func TestDirectories_NotOfOneBroker(t *testing.T) {
	whole, first, second := splitBroker(t)
	if _, stderr, code := runJSON(t, "txn", "hanging", first, whole); code != ui.ExitFailed || !strings.Contains(stderr, "orders-0 is in "+first+" and in "+whole+": name the log directories of one broker") {
		t.Errorf("a partition twice: exit code %d, %s", code, stderr)
	}
	if err := os.WriteFile(filepath.Join(second, "meta.properties"), []byte("version=1\ncluster.id=another\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, stderr, code := runJSON(t, "txn", "list", first, second); code != ui.ExitFailed || !strings.Contains(stderr, "cluster another: name the log directories of one broker") {
		t.Errorf("two clusters: exit code %d, %s", code, stderr)
	}
}

// The directory with only the metadata log of the cluster shows that the cluster has no state
// topics.
func TestDirectories_WithMetadata(t *testing.T) {
	kafka := filepath.Join("..", "..", "testdata", "kafka-4.1.2", "plain")
	data, meta := filepath.Join(kafka, "data"), filepath.Join(kafka, "meta")
	for _, kind := range []string{"txn", "group"} {
		if _, stderr, code := runJSON(t, kind, "list", data); code != ui.ExitFailed || !strings.Contains(stderr, "name the directory with __cluster_metadata-0 too") {
			t.Errorf("%s list: exit code %d, %s", kind, code, stderr)
		}
		for _, dirs := range [][]string{{data, meta}, {meta, data}} {
			if _, stderr, code := runJSON(t, kind, "list", dirs[0], dirs[1]); code != ui.ExitOK || !strings.Contains(stderr, data+" has no __") {
				t.Errorf("%s list %v: exit code %d, %s", kind, dirs, code, stderr)
			}
		}
	}
	if _, stderr, code := runJSON(t, "txn", "list", data, data+"/"); code != ui.ExitFailed || !strings.Contains(stderr, "is named twice") {
		t.Errorf("twice the same: exit code %d, %s", code, stderr)
	}
}

// One of a broker's disks has nothing but a partition. Its ongoing transaction may be listed on
// another disk, so it must not be ended.
func TestDirectories_PartitionAlone(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(filepath.Join(dir, "orders-1"), os.DirFS(filepath.Join("..", "..", "testdata", "kafka-4.1.2", "txn", "data", "orders-1"))); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"txn", "list", dir}, {"txn", "hanging", dir}, {"txn", "hanging", dir, "--end"}, {"group", "list", dir}} {
		if kinds, stderr, code := runJSON(t, args...); code != ui.ExitFailed || len(kinds) > 0 || !strings.Contains(stderr, "is not available: this is a directory of a Kafka node") {
			t.Errorf("%v: exit code %d, %s, %v", args, code, stderr, kinds)
		}
	}
}

// One partition of the aborted transaction is on another disk. The command must report that its
// marker is missing.
func TestTransactionsAbort_PartitionElsewhere(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d1")
	err := os.CopyFS(dir, os.DirFS(filepath.Join("..", "..", "testdata", "kafka-4.1.2", "txn", "data")))
	if err == nil {
		err = os.RemoveAll(filepath.Join(dir, "orders-1"))
	}
	if err != nil {
		t.Fatal(err)
	}
	kinds, stderr, code := runJSON(t, "txn", "abort", dir, "left-open-two")
	if code != ui.ExitFailed || len(kinds["partition"]) != 1 || !strings.Contains(stderr, "orders-1: the transaction is aborted and stays open here: the partition lies in another directory") {
		t.Errorf("exit code %d, %s, %v", code, stderr, kinds)
	}
}
