package main

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/test/kafkadir"
)

// dumpJSON runs dump in this process and returns its lines by kind.
func dumpJSON(t testing.TB, args ...string) map[string][]clitest.Object {
	t.Helper()
	var stdout, stderr bytes.Buffer
	if code := run(append([]string{"dump", "-o", "json"}, args...), &stdout, &stderr); code != ui.ExitOK {
		t.Fatalf("dump %v: exit code %d\n%s", args, code, stderr.Bytes())
	}
	kinds := make(map[string][]clitest.Object)
	d := json.NewDecoder(&stdout)
	d.UseNumber()
	for d.More() {
		var o clitest.Object
		if err := d.Decode(&o); err != nil {
			t.Fatalf("dump %v: %v", args, err)
		}
		kind := o.Text("kind")
		kinds[kind] = append(kinds[kind], o)
	}
	return kinds
}

// truthFile is one output of Kafka's DumpLogSegments and the file that it is about.
type truthFile struct {
	name      string // below kafkaDir
	data      string // path of the file
	partition string
	text      string
}

// truthFiles finds the outputs for files with that suffix.
func truthFiles(t testing.TB, suffix string) []truthFile {
	t.Helper()
	var all []truthFile
	err := kafkadir.WalkDir(clitest.KafkaDir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || !strings.HasSuffix(path, suffix+".txt") || filepath.Base(filepath.Dir(path)) != "dump" {
			return err
		}
		text, err := kafkadir.ReadFile(path)
		if err != nil {
			return err
		}
		partition := filepath.Dir(filepath.Dir(path))
		scenario := filepath.Dir(filepath.Dir(partition))
		file := truthFile{
			name:      strings.TrimPrefix(path, clitest.KafkaDir+"/"),
			data:      filepath.Join(scenario, "data", filepath.Base(partition), strings.TrimSuffix(e.Name(), ".txt")),
			partition: filepath.Base(partition),
			text:      string(text),
		}
		if _, err := os.Stat(file.data); err != nil {
			return err
		}
		all = append(all, file)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(all) == 0 {
		t.Fatalf("no truth about %s files under %s", suffix, clitest.KafkaDir)
	}
	return all
}

// fields parses "name: value name: value …" up to the name stop.
func fields(line string) map[string]string {
	words := strings.Fields(line)
	all := make(map[string]string)
	for i := 0; i+1 < len(words); i += 2 {
		name := strings.TrimSuffix(words[i], ":")
		if name == words[i] {
			break
		}
		if strings.HasSuffix(words[i+1], ":") { // an empty value
			i--
			continue
		}
		all[name] = words[i+1]
	}
	return all
}

// sameFields compares Kafka's fields with a line of this command. names must have every name of Kafka.
func sameFields(t *testing.T, where string, kafka map[string]string, ours clitest.Object, names map[string]string) {
	t.Helper()
	for name, want := range kafka {
		our, known := names[name]
		if !known {
			t.Errorf("%s: Kafka says %s, which the test does not know", where, name)
			continue
		}
		if got := ours.Text(our); our != "" && got != want {
			t.Errorf("%s: %s is %s, want %s", where, our, got, want)
		}
	}
}

// optionalLong removes Java's wrapping of an optional number.
func optionalLong(s, missing string) string {
	if s == "OptionalLong.empty" {
		return missing
	}
	return strings.TrimSuffix(strings.TrimPrefix(s, "OptionalLong["), "]")
}
