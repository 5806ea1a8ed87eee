package admin

import "testing"

func TestSample_NamesOfUsers(t *testing.T) {
	for name, want := range map[string]string{
		"café":        "café",
		"caf\xe9":     "caf\ufffde9",
		"caf\xe8":     "caf\ufffde8",
		"caf\ufffde9": "caf\ufffdef\ufffdbf\ufffdbde9",
		"a\"b\\n\n":   `a\"b\\n\n`,
		"a\r\x1b[2J":  "a\ufffd0d\ufffd1b[2J",
	} {
		var e exposition
		if e.sample("lag", 1, "group", name); e.String() != `lag{group="`+want+"\"} 1\n" {
			t.Errorf("%q: got %q, want the value %q", name, e.String(), want)
		}
	}
}
