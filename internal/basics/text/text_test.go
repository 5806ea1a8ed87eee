package text

import "testing"

// TestDecode has the same text as Windows editors save it. The bytes are from the table of
// encodings in the Unicode standard, section 23.8.
func TestDecode(t *testing.T) {
	for name, c := range map[string]struct {
		saved, want string
		mark        bool
	}{
		"plain":               {"é=1\r\n", "é=1\r\n", false},
		"UTF-8 with a mark":   {"\xef\xbb\xbfé=1\r\n", "é=1\r\n", true},
		"UTF-16 LE":           {"\xff\xfe\xe9\x00=\x001\x00\r\x00\n\x00", "é=1\r\n", true},
		"UTF-16 BE":           {"\xfe\xff\x00\xe9\x00=\x001\x00\r\x00\n", "é=1\r\n", true},
		"UTF-16, two units":   {"\xff\xfe\x3d\xd8\x00\xde", "😀", true},
		"UTF-16, cut":         {"\xff\xfea\x00b", "a\ufffd", true},
		"UTF-16, half a pair": {"\xff\xfe\x3d\xd8", "\ufffd", true},
		"a mark alone":        {"\xef\xbb\xbf", "", true},
		"empty":               {"", "", false},
	} {
		if got := string(Decode([]byte(c.saved))); got != c.want || HasMark([]byte(c.saved)) != c.mark {
			t.Errorf("%s: %q with a mark %v, want %q and %v", name, got, HasMark([]byte(c.saved)), c.want, c.mark)
		}
	}
}
