package admin

import "testing"

func TestLabelValue(t *testing.T) {
	for name, want := range map[string]string{
		"café":        "café",
		"caf\xe9":     "caf\ufffde9",
		"caf\xe8":     "caf\ufffde8",
		"caf\ufffde9": "caf\ufffdef\ufffdbf\ufffdbde9",
		"a\"b\\n\n":   "a\"b\\n\n",
		"a\r\x1b[2J":  "a\ufffd0d\ufffd1b[2J",
	} {
		if got := labelValue(name); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
}
