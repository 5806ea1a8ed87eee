package serve

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/oncelog/oncelog/cluster"
)

// selfSigned returns a key and its certificate as PEM. The certificate ends in so many days.
func selfSigned(t *testing.T, name string, days int) string {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	mustSucceed(t, err)
	c := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().AddDate(-1, 0, 0), NotAfter: time.Now().AddDate(0, 0, days)}
	certificate, err := x509.CreateCertificate(rand.Reader, c, c, public, private)
	mustSucceed(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	mustSucceed(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})) + string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
}

// withEveryStore returns properties in which each kind of store is a file that save has made of its text.
func withEveryStore(t *testing.T, days int, save func(string) string) string {
	file := func(name string) string { return writeFile(t, save(selfSigned(t, name, days))) }
	inline := strings.ReplaceAll(selfSigned(t, "inline", days), "\n", " ")
	return "log.dir=/a\nnode.id=1\nlisteners=SSL://:1,OTHER://:2\nlistener.security.protocol.map=OTHER:SSL\nlistener.name.ssl.ssl.client.auth=requested\n" +
		"ssl.keystore.location=" + file("listener") + "\nssl.truststore.location=" + file("clients") +
		"\nlistener.name.other.ssl.keystore.key=" + inline + "\nlistener.name.other.ssl.keystore.certificate.chain=" + inline +
		"\noncelog.cluster=1=127.0.0.1:3\noncelog.cluster.key=" + file("node") + "\noncelog.cluster.ca=" + file("nodes")
}

func inUse(s *serving) (list []string) {
	for _, c := range s.certificates.all() {
		list = append(list, fmt.Sprint(c.Use, " ", c.Listener, " ", c.Name()))
	}
	slices.Sort(list)
	return list
}

var everyCertificate = []string{"cluster_authority  CN=nodes", "cluster_key  CN=node", "listener OTHER CN=inline", "listener SSL CN=listener", "truststore SSL CN=clients"}

func inUTF16(order binary.AppendByteOrder) func(string) string {
	return func(text string) string {
		var b []byte
		for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
			b = order.AppendUint16(b, unit)
		}
		return string(b)
	}
}

// TestCertificates_AsSaved: every file with PEM is read in every form in which editors and shells save it.
func TestCertificates_AsSaved(t *testing.T) {
	lines := func(end string) func(string) string {
		return func(text string) string { return strings.ReplaceAll(text, "\n", end) }
	}
	shared, err := cluster.NewKey()
	mustSucceed(t, err)
	for form, save := range map[string]func(string) string{
		"LF": lines("\n"), "CRLF": lines("\r\n"), "CR": lines("\r"), "one line": lines(" "), "escapes": lines(`\n`), "indented": lines("\n    "),
		"trailing space": lines(" \u00a0\n"), "blank lines": lines("\n\n"), "UTF-16LE": inUTF16(binary.LittleEndian), "UTF-16BE": inUTF16(binary.BigEndian),
		"byte order mark": func(text string) string { return "\ufeff" + text },
		"joined files":    func(text string) string { return strings.ReplaceAll(text, "-----\n-----", "-----\ufeff-----") },
		"comment, no end": func(text string) string { return "# from the vault\n" + strings.TrimSpace(text) },
	} {
		s, err := configured(t, withEveryStore(t, 100, save), nil)
		if err != nil || !slices.Equal(inUse(s), everyCertificate) {
			t.Errorf("%s: the certificates are %q: %v", form, inUse(s), err)
		}
		if _, err := configured(t, "log.dir=/a\nnode.id=1\noncelog.cluster=1=127.0.0.1:3", nil, "--cluster-key", writeFile(t, save(string(shared)))); err != nil {
			t.Errorf("%s: the shared key: %v", form, err)
		}
		if _, err := cluster.SharedKey([]byte(save(string(shared)))); err != nil {
			t.Errorf("%s: cluster.SharedKey: %v", form, err)
		}
	}
}

// TestCertificates_Logged: each certificate that ends is logged once a day, whatever it is used for.
func TestCertificates_Logged(t *testing.T) {
	for days, want := range map[int]string{-1: `level=ERROR msg="a certificate has expired"`, 3: `level=WARN msg="a certificate expires soon"`, 100: ""} {
		s, err := configured(t, withEveryStore(t, days, strings.Clone), nil)
		mustSucceed(t, err)
		var out strings.Builder
		logger := slog.New(slog.NewTextHandler(&out, nil))
		logged := s.certificates.check(logger, s.certificates.check(logger, nil))
		for problem := range logged {
			logged[problem] = time.Now().Add(-certificateReminder)
		}
		s.certificates.check(logger, logged)
		if want == "" && out.Len() > 0 || want != "" && strings.Count(out.String(), want) != 2*len(everyCertificate) {
			t.Errorf("with %d days left the log has\n%s", days, &out)
		}
	}
}

// TestCertificates_Replaced: the list follows a replaced key store, and a broken one is logged.
func TestCertificates_Replaced(t *testing.T) {
	file := writeFile(t, selfSigned(t, "old", 100))
	s, err := configured(t, "log.dir=/a\nlisteners=SSL://:1\nssl.keystore.location="+file, nil)
	mustSucceed(t, err)
	for _, step := range []struct{ content, subject, line string }{
		{"half a file", "old", "keeps the last certificate"},
		{selfSigned(t, "new", 3), "new", "expires soon"},
	} {
		mustSucceed(t, os.Rename(writeFile(t, step.content), file))
		var out strings.Builder
		s.certificates.check(slog.New(slog.NewTextHandler(&out, nil)), nil)
		if got := inUse(s); !slices.Equal(got, []string{"listener SSL CN=" + step.subject}) || !strings.Contains(out.String(), step.line) {
			t.Errorf("the certificates are %q, and the log has %q; want %+v", got, &out, step.subject+", "+step.line)
		}
	}
}
