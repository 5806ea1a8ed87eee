package main

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
)

func TestMain(m *testing.M) {
	if os.Getenv(jobVariable) != "" {
		main()
		return
	}
	if runtime.GOOS != "windows" { // There, a killed process cannot be distinguished from one that failed.
		os.Exit(m.Run())
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestPipeline_InKafkaDirectory kills the pipeline in a directory that Apache Kafka wrote. The commands
// must recover, verify and read the result.
func TestPipeline_InKafkaDirectory(t *testing.T) {
	ctx, j := t.Context(), job{Dir: t.TempDir(), Orders: 2000}
	must(t, os.CopyFS(j.data(), os.DirFS("../../../testdata/kafka-4.1.2/txn/data")))
	program := filepath.Join(j.Dir, "oncelog")
	run := func(name string, args ...string) []byte {
		t.Helper()
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
		return out
	}
	run("go", "build", "-ldflags=-s -w", "-o", program, "../../../cmd/oncelog")

	must(t, j.feed(ctx))
	cleanMark := filepath.Join(j.data(), ".kafka_cleanshutdown")
	for j.Round = 1; j.Round <= kills; j.Round++ {
		must(t, j.crash(ctx))
		if _, err := os.Stat(cleanMark); err == nil {
			t.Fatal("the killed process has closed the store")
		}
		store, err := oncelog.Open(j.data(), oncelog.Options{ReadOnly: true})
		must(t, err)
		_, err = j.check(ctx, store, false)
		must(t, store.Close(ctx))
		must(t, err)
	}
	run(program, "recover", j.data())
	_, err := os.Stat(cleanMark)
	must(t, err)
	run(program, "verify", j.data())
	_, err = j.finish(ctx)
	must(t, err)
	run(program, "verify", j.data())
	bills := run(program, "consume", j.data(), "--topic", "bills", "--from", "earliest", "--format", `%o\n`)
	if got := bytes.Count(bills, []byte("\n")); int64(got) != j.Orders {
		t.Errorf("consume prints %d bills, want %d", got, j.Orders)
	}
}

// TestPipeline_ReportsWrongBills shows that the demonstration fails if its claim is false.
func TestPipeline_ReportsWrongBills(t *testing.T) {
	ctx, j := t.Context(), job{Dir: t.TempDir(), Orders: 400}
	must(t, j.demonstrate(ctx, io.Discard))
	store, err := oncelog.Open(j.data(), oncelog.Options{})
	must(t, err)
	defer func() { must(t, store.Close(ctx)) }()
	must(t, store.DeleteTopic(ctx, billsTopic))
	must(t, store.CreateTopic(ctx, billsTopic, oncelog.TopicConfig{}))
	if _, err := j.check(ctx, store, false); err == nil {
		t.Error("the check after a kill accepts that committed bills are missing")
	}
	if _, err := j.check(ctx, store, true); err == nil || !strings.Contains(err.Error(), "Lost:400") {
		t.Errorf("the last check returns %v, want 400 lost bills", err)
	}
	for _, other := range []string{"first", "second"} {
		must(t, store.RunPipeline(ctx, oncelog.PipelineOptions{Group: other, Topic: ordersTopic, StopAtEnd: true}, bill))
	}
	if _, err := j.check(ctx, store, false); err == nil || !strings.Contains(err.Error(), "Doubled:400") {
		t.Errorf("the check returns %v, want 400 duplicated bills", err)
	}
}
