package text

import (
	"maps"
	"strings"
	"testing"
)

// allProperties has everything that a file of properties may have.
const allProperties = "# comment \\\n" +
	"! another\n" +
	"\n" +
	"  a = 1\r\n" +
	"b:2\rc 3\n" +
	"d\\ e\\=f = x \\\n" +
	"   y\\\\\n" +
	"g=\n" +
	"h\n" +
	"listeners=PLAINTEXT://:9092,\\\r\n" +
	"\t  SSL://:9093  \r\n" +
	"u=\\u00fc\\uD83D\\uDE00\\t|\\q\\:\n" +
	"i==j\n" +
	"k = = l\n" +
	"m=1\n" +
	"m=2\n" +
	"n=a\\\n" +
	"#b\n" +
	"o=\\\\\n" +
	"p=\\\n" +
	"\n" +
	"q=r\\"

// javaProperties is what java.util.Properties reads from allProperties.
var javaProperties = map[string]string{
	"a":         "1",
	"b":         "2",
	"c":         "3",
	"d e=f":     "x y\\",
	"g":         "",
	"h":         "",
	"i":         "=j",
	"k":         "= l",
	"listeners": "PLAINTEXT://:9092,SSL://:9093  ",
	"m":         "2",
	"n":         "a#b",
	"o":         "\\",
	"p":         "",
	"q":         "r",
	"u":         "ü😀\x09|q:",
}

// parse returns what a file of properties says last of each key.
func parse(content []byte) (map[string]string, error) {
	all, err := Properties(string(content))
	values := map[string]string{}
	for _, p := range all {
		values[p.Key] = p.Value
	}
	return values, err
}

// TestProperties_Java compares with Java, also after editors have saved the file in their
// ways.
func TestProperties_Java(t *testing.T) {
	unix := strings.ReplaceAll(allProperties, "\r\n", "\n")
	for name, content := range map[string]string{
		"as it is":         allProperties,
		"lines of Windows": strings.ReplaceAll(unix, "\n", "\r\n"),
		"old lines of Mac": strings.ReplaceAll(unix, "\n", "\r"),
	} {
		got, err := parse([]byte(content))
		if err != nil || !maps.Equal(got, javaProperties) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
	for _, bad := range []string{"a=\\u12", "a=\\u12xy", "a\x00"} {
		if got, err := parse([]byte(bad)); err == nil {
			t.Errorf("%q: got %q and no error", bad, got)
		}
	}
}

func FuzzProperties(f *testing.F) {
	f.Add([]byte(allProperties))
	f.Fuzz(func(t *testing.T, content []byte) {
		_, _ = Properties(string(content)) // it must not panic
	})
}
