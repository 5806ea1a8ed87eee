package textfile

import (
	"testing"

	"github.com/oncelog/oncelog/internal/basics/text"
)

// TestDecode has the same text as Windows editors save it. The bytes are from the table of
// encodings in the Unicode standard, section 23.8.
func TestDecode(t *testing.T) {
	for name, c := range map[string]struct {
		saved, want string
		mark        bool
	}{
		"plain":                  {"é=1\r\n", "é=1\r\n", false},
		"UTF-8 with a mark":      {"\xef\xbb\xbfé=1\r\n", "é=1\r\n", true},
		"UTF-16 LE":              {"\xff\xfe\xe9\x00=\x001\x00\r\x00\n\x00", "é=1\r\n", true},
		"UTF-16 BE":              {"\xfe\xff\x00\xe9\x00=\x001\x00\r\x00\n", "é=1\r\n", true},
		"UTF-16, two units":      {"\xff\xfe\x3d\xd8\x00\xde", "😀", true},
		"UTF-16, cut":            {"\xff\xfea\x00b", "a\ufffd", true},
		"UTF-16, half a pair":    {"\xff\xfe\x3d\xd8", "\ufffd", true},
		"a mark alone":           {"\xef\xbb\xbf", "", true},
		"not UTF-8":              {"\xe9=1", "\xe9=1", false},
		"not UTF-8, with a mark": {"\xef\xbb\xbf\xe9", "\xe9", true},
		"empty":                  {"", "", false},
	} {
		if got := string(Decode([]byte(c.saved))); got != c.want || text.HasMark([]byte(c.saved)) != c.mark {
			t.Errorf("%s: %q with a mark %v, want %q and %v", name, got, text.HasMark([]byte(c.saved)), c.want, c.mark)
		}
	}
}

func TestProperties_Encodings(t *testing.T) {
	for name, saved := range map[string]string{
		"UTF-8":               "a=ü",
		"UTF-8 with a mark":   "\ufeffa=ü",
		"UTF-16":              "\xff\xfea\x00=\x00\xfc\x00",
		"Latin-1":             "a=\xfc",
		"Latin-1 with a mark": "\ufeffa=\xfc",
	} {
		got, err := Properties([]byte(saved))
		if err != nil || len(got) != 1 || got[0] != (text.Property{Key: "a", Value: "ü", Line: 1}) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}
