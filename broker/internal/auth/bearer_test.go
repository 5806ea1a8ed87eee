package auth

import (
	"strings"
	"testing"
)

// bearerMessages has messages with "^" for the separator. The first group is valid by the grammar of RFC 7628, as
// Kafka restricts it.
var bearerMessages = []struct{ message, token, actsFor string }{
	{"n,,^auth=Bearer a.b.c^^", "a.b.c", ""},
	{"n,,^auth=bEARER   a.b.c==^^", "a.b.c==", ""},
	{"n,a=user@example.com,^host=server.example.com^port=143^auth=Bearer vF9dft4q^^", "vF9dft4q", "user@example.com"},
	{"n,a=CN=3Da=2CO=3Db,^auth=Bearer t^logicalCluster=lkc-1, a=b^^", "t", "CN=a,O=b"},

	{"", "", ""},
	{"^", "", ""},
	{"n,,^^", "", ""},
	{"n,,^auth=Bearer t^", "", ""},
	{"n,,^auth=Bearer t^^^", "", ""},
	{"n,,auth=Bearer t^^", "", ""},
	{"y,,^auth=Bearer t^^", "", ""},
	{"p=tls-unique,,^auth=Bearer t^^", "", ""},
	{"n,a=,^auth=Bearer t^^", "", ""},
	{"n,a=a,b,^auth=Bearer t^^", "", ""},
	{"n,,^auth=Basic t^^", "", ""},
	{"n,,^auth=Bearer ^^", "", ""},
	{"n,,^auth=Bearer t^auth=Bearer u^^", "", ""},
	{"n,,^host=a^^", "", ""},
	{"n,,^auth=Bearer t^trace1=a^^", "", ""},
	{"n,,^auth=Bearer t^trace=^^", "", ""},
	{"n,,^auth=Bearer t^trace=ü^^", "", ""},
}

func TestBearer_Messages(t *testing.T) {
	for _, c := range bearerMessages {
		token, actsFor, ok := parseBearer(strings.ReplaceAll(c.message, "^", separator))
		if ok != (c.token != "") || token != c.token || actsFor != c.actsFor {
			t.Errorf("%s gives %q for %q, %v", c.message, token, actsFor, ok)
		}
	}
}

func FuzzBearer(f *testing.F) {
	for _, c := range bearerMessages {
		f.Add(strings.ReplaceAll(c.message, "^", separator))
	}
	f.Fuzz(func(t *testing.T, message string) {
		if token, _, ok := parseBearer(message); ok && (token == "" || strings.Contains(token, separator) || !strings.Contains(message, token)) {
			t.Errorf("%q has the token %q", message, token)
		}
	})
}
