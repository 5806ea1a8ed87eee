package consume

import (
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

func TestAppendPretty(t *testing.T) {
	pretty := func(value string) string {
		return string(appendPretty([]byte(">"), topic.Partition{}, &batch.Record{Value: []byte(value)}))
	}
	brackets := strings.Repeat("[", 100)
	for value, want := range map[string]string{
		`{"z":12345678901234567890123,"a":[1.10],"z":"<\u00e9"}` + "\n": "{\n  \"z\": 12345678901234567890123,\n" +
			"  \"a\": [\n    1.10\n  ],\n  \"z\": \"<\\u00e9\"\n}",
		`["\"` + brackets + `"]`: "[\n  \"\\\"" + brackets + "\"\n]",
	} {
		if got := pretty(value); got != ">"+want {
			t.Errorf("%s became\n%s\nwant\n>%s", value, got, want)
		}
	}
	deep := brackets + strings.Repeat("]", 100)
	for _, value := range []string{"", " ", "text \n", `{"a":1`, `{"a":1}{"b":2}`, "[\"\xff\"]", deep} {
		if got := pretty(value); got != ">"+value {
			t.Errorf("%q became %q", value, got)
		}
	}
}
