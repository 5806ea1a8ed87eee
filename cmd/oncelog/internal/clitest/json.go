package clitest

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strconv"
	"testing"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// Unhex returns the bytes that hex digits stand for.
func Unhex(s string) string {
	b, err := hex.DecodeString(s)
	if err != nil {
		return "bad hex " + s
	}
	return string(b)
}

// Object is one line of our JSON.
type Object map[string]any

// Text returns a member as text. Numbers keep their form.
func (o Object) Text(name string) string {
	if v, ok := o[name]; ok && v != nil {
		return fmt.Sprint(v)
	}
	return "null"
}

// ObjectsByKind returns the lines of JSON output by their kind.
func ObjectsByKind(t testing.TB, out []byte) map[string][]Object {
	t.Helper()
	kinds := map[string][]Object{}
	d := json.NewDecoder(bytes.NewReader(out))
	d.UseNumber()
	for d.More() {
		var o Object
		if err := d.Decode(&o); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		kinds[o.Text("kind")] = append(kinds[o.Text("kind")], o)
	}
	return kinds
}

// Number returns a member that must be a number.
func (o Object) Number(t testing.TB, name string) int64 {
	t.Helper()
	n, err := strconv.ParseInt(o.Text(name), 10, 64)
	if err != nil {
		t.Fatalf("%s of %v: %v", name, o, err)
	}
	return n
}

// RunJSON runs a command with -o json, and returns its lines by kind, its standard error, and its
// exit code.
func RunJSON(t testing.TB, cmd *cobra.Command, args ...string) (kinds map[string][]Object, stderr string, code int) {
	t.Helper()
	var out, errs bytes.Buffer
	code = ui.Execute(cmd, append(args, "-o", "json"), &out, &errs)
	return ObjectsByKind(t, out.Bytes()), errs.String(), code
}
