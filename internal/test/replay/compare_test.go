package replay

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"
)

func mustParse(t *testing.T, text string) any {
	t.Helper()
	v, err := Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func TestCompare(t *testing.T) {
	for _, c := range []struct {
		want, got   string
		strict      bool
		differences string
	}{
		{`{"A": ""}`, `{}`, false, `[]`},
		{`{"A": ""}`, `{}`, true, `[.A: want "", got null]`},
		{`{"A": [1, 2]}`, `{"A": [1, 3]}`, false, `[.A[1]: want 2, got 3]`},
		{`{"A": [1, 2]}`, `{"A": [1]}`, false, `[.A: want [1,2], got [1]]`},
		{`{"ErrorCode": 3, "A": 1}`, `{"ErrorCode": 0, "A": 2}`, false, `[.ErrorCode: want 3, got 0]`},
		{`{"Configs": [{"Name": "b"}]}`, `{"Configs": [{"Name": "a"}, {"Name": "b"}]}`, true, `[.Configs.[a]: want null, got {"Name":"a"}]`},
		{`{"LastStableOffset": 2, "AbortedTransactions": [{"FirstOffset": 2}]}`, `{"LastStableOffset": 2}`, true, `[]`},
		{`{"LastStableOffset": 2, "AbortedTransactions": [{"FirstOffset": 1}]}`, `{"LastStableOffset": 2}`, true,
			`[.AbortedTransactions: want [{"FirstOffset":1}], got null]`},
		{`"closed"`, `{}`, true, `[: want "closed", got {}]`},
	} {
		if got := fmt.Sprint(compare(mustParse(t, c.want), mustParse(t, c.got), c.strict)); got != c.differences {
			t.Errorf("%s and %s: got %s, want %s", c.want, c.got, got, c.differences)
		}
	}
}

// TestIntended_EveryColumnCounts: a row allows only what all its columns describe.
func TestIntended_EveryColumnCounts(t *testing.T) {
	file := filepath.Join(t.TempDir(), "differences.md")
	table := intendedHeading + "\n| Fetch | `v(4\\|5) .*\"A\":1` | ErrorCode | -1, 3 | 0 | Why |\n"
	if err := os.WriteFile(file, []byte(table), 0o644); err != nil {
		t.Fatal(err)
	}
	in, err := ReadIntended(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		api          string
		version, a   int64
		path         string
		kafka, ours  int64
		wantIntended bool
	}{
		{"Fetch", 5, 1, ".Topics[0].ErrorCode", 3, 0, true},
		{"Produce", 5, 1, ".ErrorCode", 3, 0, false},
		{"Fetch", 6, 1, ".ErrorCode", 3, 0, false},
		{"Fetch", 5, 2, ".ErrorCode", 3, 0, false},
		{"Fetch", 5, 1, ".ConfigErrorCode", 3, 0, false},
		{"Fetch", 5, 1, ".ErrorCode", 1, 0, false},
		{"Fetch", 5, 1, ".ErrorCode", 3, 1, false},
	} {
		step := Object{"send": c.api, "version": c.version, "request": Object{"A": c.a}}
		if got := in.Find("", step, nil, Difference{c.path, c.kafka, c.ours}) != nil; got != c.wantIntended {
			t.Errorf("%+v: intended is %v", c, got)
		}
	}
}

func TestFormat_ParsesBack(t *testing.T) {
	b, err := os.ReadFile(filepath.Join(recordings, "groups/two-members.json"))
	if err != nil {
		t.Fatal(err)
	}
	want := mustParse(t, string(b)).(Object)
	if text := string(Format(want)); !reflect.DeepEqual(mustParse(t, text), want) {
		t.Errorf("the recording has changed:\n%s", text)
	}
}
