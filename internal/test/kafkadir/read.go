// Package kafkadir reads, for tests, what Kafka's own tools and clients said about a log directory:
// the files in the folder truth beside it. testdata/kafka-4.1.2/README.md explains each field.
//
// The repository keeps each such folder as one archive, truth.txtar. The functions of this package
// show the archive as the folder, so a test uses the same paths for packed and unpacked files.
// Packages os and filepath do not find the packed files.
package kafkadir

import (
	"bytes"
	"encoding/json"
	"testing"
)

// Lines decodes a file with one JSON object a line. Numbers without a type keep their digits.
func Lines[T any](t testing.TB, path string) (all []T) {
	t.Helper()
	b, err := ReadFile(path)
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	for d.More() {
		var v T
		if err := d.Decode(&v); err != nil {
			t.Fatalf("%s, object %d: %v", path, len(all)+1, err)
		}
		all = append(all, v)
	}
	return all
}

// Read decodes a file with one JSON object.
func Read[T any](t testing.TB, path string) T {
	t.Helper()
	all := Lines[T](t, path)
	if len(all) != 1 {
		t.Fatalf("%s has %d objects, want one", path, len(all))
	}
	return all[0]
}
