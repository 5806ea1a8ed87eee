package keystore

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// The files are from testdata/make.sh.
func file(t *testing.T, name string) []byte {
	t.Helper()
	content, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func TestPair_Formats(t *testing.T) {
	right := Passwords{"store-secret", "key-secret"}
	for _, c := range []struct {
		file      string
		passwords Passwords
		want      string // in the error
	}{
		{"pkcs8.pem", right, ""}, {"traditional.pem", right, ""}, {"openssl.p12", right, ""},
		{"legacy.p12", right, ""}, {"keytool.p12", right, ""}, {"keytool.jks", right, ""},
		{"pkcs8.pem", Passwords{}, "ssl.key.password"},
		{"pkcs8.pem", Passwords{Key: "hunter2"}, "ssl.key.password"},
		{"traditional.pem", Passwords{Key: "hunter2"}, "ssl.key.password"},
		{"keytool.p12", Passwords{"hunter2", "key-secret"}, "password of the store"},
		{"keytool.jks", Passwords{"hunter2", "key-secret"}, "password of the store"},
		{"keytool.jks", Passwords{"store-secret", "hunter2"}, "ssl.key.password"},
		{"trust.jks", right, "no private key"}, {"trust.p12", right, "no private key"}, {"make.sh", right, "no key in"},
	} {
		content := file(t, c.file)
		pair, err := Pair(content, content, c.passwords)
		if text := fmt.Sprint(err); (err == nil) != (c.want == "") || !strings.Contains(text, c.want) || strings.Contains(text, "hunter2") {
			t.Errorf("%s with %q: %v, want %q", c.file, c.passwords, err, c.want)
		} else if err == nil && (len(pair.Certificate) != 2 || pair.Leaf.Subject.CommonName != "Billing") {
			t.Errorf("%s: %d certificates, the first for %s", c.file, len(pair.Certificate), pair.Leaf.Subject)
		}
	}
}

func TestTrusted_Formats(t *testing.T) {
	own, err := Pair(file(t, "pkcs8.pem"), file(t, "pkcs8.pem"), Passwords{Key: "key-secret"})
	if err != nil {
		t.Fatal(err)
	}
	authority, err := x509.ParseCertificate(own.Certificate[1])
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ file, password, want string }{
		{"ca.pem", "", ""}, {"trust.p12", "store-secret", ""}, {"trust.jks", "store-secret", ""}, {"trust.jks", "", ""},
		{"keytool.p12", "store-secret", ""}, {"keytool.jks", "store-secret", ""},
		{"openssl.p12", "store-secret", "unknown authority"}, // it is only in the chain of the key
		{"trust.p12", "wrong", "password of the store"}, {"trust.jks", "wrong", "password of the store"},
		{"openssl-trust.p12", "store-secret", "keytool -importcert"}, {"make.sh", "", "no certificate"},
	} {
		list, err := Trusted(file(t, c.file), c.password)
		if err == nil {
			_, err = authority.Verify(x509.VerifyOptions{Roots: Pool(list)})
		}
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s with %q: %v, want %q", c.file, c.password, err, c.want)
		}
	}
}

// TestPair_Damaged: a file that is cut off, as while it is replaced, is an error.
func TestPair_Damaged(t *testing.T) {
	passwords := Passwords{"store-secret", "key-secret"}
	for _, name := range []string{"keytool.p12", "keytool.jks"} {
		content := file(t, name)
		for n := range len(content) {
			if _, err := Pair(content[:n], content[:n], passwords); err == nil {
				t.Fatalf("%d bytes of %s are taken", n, name)
			}
		}
		if _, err := Trusted(content[:len(content)/2], passwords.Store); !strings.Contains(fmt.Sprint(err), "damaged") {
			t.Errorf("half of %s: %v", name, err)
		}
	}
	// The encrypted bytes are no whole blocks.
	block, chain := pem.Decode(file(t, "pkcs8.pem"))
	der := block.Bytes[:len(block.Bytes)-1]
	der[2]--
	der[3+2+int(der[4])+2]--
	if _, err := Pair(chain, encoded(block.Type, der), passwords); !strings.Contains(fmt.Sprint(err), "damaged") {
		t.Error(err)
	}
}

// TestTrusted_AsJava: the expected subjects are those that Java's trust manager accepts for each file.
func TestTrusted_AsJava(t *testing.T) {
	for name, want := range map[string]string{
		"trust.p12": "authority", "keytool.p12": "Billing authority", "keytool.jks": "Billing authority", "openssl.p12": "Billing", "legacy.p12": "Billing",
		"unmarked.p12": "Billing", "legacy-unmarked.p12": "Billing", "chainless.p12": "Billing authority", "legacy-marked.p12": "Billing authority",
	} {
		list, err := Trusted(file(t, name), "store-secret")
		var subjects []string
		for _, c := range list {
			subjects = append(subjects, c.Subject.CommonName)
		}
		if slices.Sort(subjects); err != nil || strings.Join(subjects, " ") != want {
			t.Errorf("%s trusts %q, want %s: %v", name, subjects, want, err)
		}
	}
}
