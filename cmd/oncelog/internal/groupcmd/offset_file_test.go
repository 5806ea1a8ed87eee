package groupcmd

import (
	"maps"
	"strings"
	"testing"
)

func TestParseOffsetFile_Formats(t *testing.T) {
	const large = "9007199254740993" // A float64 cannot hold it.
	want := positions{{Topic: "a"}: 9007199254740993, {Topic: "topic", Index: 1}: -1}
	for name, content := range map[string]string{
		"Kafka's export": "a,0,$\ntopic,1,-\n",
		"several groups": "h,a,0,7\ng,a,0,$\nh,b,0,7\ng,topic,1,-\n",
		"spaces":         "# saved today\n\n a\t0  $\na 0 $\ntopic 1 -",
		"Windows":        "\ufeff\"a\";\"0\";\"$\"\r\n;;\r\ntopic;1;-;\r\n",
		"spreadsheet":    "Offsets of billing,,\nNew Offset,Topic,Partition,\n$,a,0,\n-,topic,1,\n",
		"Kafka's table":  "GROUP TOPIC PARTITION CURRENT-OFFSET LAG\ng a 0 $ 1\ng topic 1 - -\n",
		"describe": "GROUP TYPE\ng classic\nTOPIC PARTITION OFFSET METADATA  …\na 0 $ a topic partition word\n" +
			"    PENDING_OFFSET PRODUCER_ID\n    7 1000\ntopic 1 - \"\"\n",
		"JSON lines": `oncelog: acting on b:1` + "\n" + `{"kind":"group"}` + "\n" +
			`{"topic":"a","partition":0,"offset":$}{"topic":"topic","partition":1,"offset":null}`,
		"JSON array": `[{"topic":"a","partition":0,"new_offset":$},` + "\n" +
			`{"topic":"topic","partition":1,"new_offset":null}]`,
	} {
		content = strings.ReplaceAll(content, "$", large)
		if got, err := parseOffsetFile([]byte(content), "g", false); err != nil || !maps.Equal(got.offsets, want) {
			t.Errorf("%s: got %v, %v", name, got.offsets, err)
		}
	}
}

func TestParseOffsetFile_Refusals(t *testing.T) {
	for content, want := range map[string]string{
		"":                                       "no offsets",
		"a,0,1\na,0,2":                           "line 2: a-0 has another offset",
		"a,0,1,234\na,1,5":                       "line 1: \"a,0,1,234\" has 4 columns",
		"h,a,0,1":                                `no line has the group "g": line 1 has "h"`,
		"g,a,0,0\ng,a,1,1O":                      `line 2: the offset is "1O"`,
		"g,a,0,0\nh,a,x,1":                       `line 2: the partition is "x"`,
		"g,a,0,0\ng,a,1":                         `line 2: "g,a,1" has 3 columns`,
		"a;0;1.234":                              "line 1: the offset is \"1.234\"",
		"a,0,":                                   "the offset is \"\"",
		"a,0,-2":                                 "the offset is \"-2\"",
		"a,4294967296,1":                         "the partition is",
		"topic,partition,offset,offset\na,0,1,2": "two columns are named \"offset\"",
		"a/b,0,1":                                "a/b",
		"TOPIC PARTITION\na 0":                   "line 2: there is no column offset",
		"\n{\"topic\":\"a\",":                    "line 2: unexpected EOF",
		"[[]]":                                   "element 1: want an object",
		"GROUP TOPIC PARTITION CURRENT-OFFSET\ng a 0 1\nh b 0 1":      `line 3: the file has the groups "g" and "h"`,
		`[{"kind":"group","group":"g"},{"kind":"group","group":"h"}]`: `element 2: the file has the groups`,
		"TOPIC PARTITION NEW_OFFSET CHANGED\na 0 12 true\na 1 1":      "line 3: \"a 1 1\" has 3 columns",
	} {
		if _, err := parseOffsetFile([]byte(content), "g", false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", content, err, want)
		}
	}
	if _, err := parseOffsetFile([]byte("a,0,1"), "g", true); err == nil || !strings.Contains(err.Error(), "no old offset") {
		t.Errorf("--undo with only new offsets: %v", err)
	}
}
