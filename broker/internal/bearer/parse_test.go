package bearer

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/oncelog/oncelog/internal/test/openid"
)

// membersOf returns the members of a public key, with changes.
func membersOf(t *testing.T, k openid.Key, changes members) (m members) {
	text, err := k.Public().MarshalJSON()
	mustSucceed(t, err)
	mustSucceed(t, json.Unmarshal(text, &m))
	maps.Copy(m, changes)
	return m
}

func setOf(t *testing.T, keys ...members) []byte {
	text, err := json.Marshal(map[string]any{"keys": keys})
	mustSucceed(t, err)
	return text
}

// certificateOf returns a certificate of a key with a negative serial number, which Go does not parse.
func certificateOf(t *testing.T, k openid.Key) []any {
	template := &x509.Certificate{SerialNumber: big.NewInt(0x7abbccdd), Subject: pkix.Name{CommonName: "login.example"}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, k.Public().Key, k.Key)
	mustSucceed(t, err)
	return []any{bytes.Replace(der, []byte{0x7a, 0xbb, 0xcc, 0xdd}, []byte{0xfa, 0xbb, 0xcc, 0xdd}, 1)}
}

// TestKeys_AsKafkaReadsThem has forms of keys and key sets with which jose4j 0.9.6, Kafka's library, verifies tokens.
func TestKeys_AsKafkaReadsThem(t *testing.T) {
	r, ed, ec := rsaKey(), openid.NewKey("EdDSA"), openid.NewKey("ES512")
	point := func() []byte { // 4, x and y
		b, err := ec.Key.(*ecdsa.PrivateKey).PublicKey.Bytes()
		mustSucceed(t, err)
		return b
	}
	for point()[1] != 0 {
		ec = openid.NewKey("ES512")
	}
	number := func(k openid.Key, name string) []byte {
		b, err := base64.RawURLEncoding.DecodeString(membersOf(t, k, nil).text(name))
		mustSucceed(t, err)
		return b
	}
	with := func(k openid.Key, changes members) []byte { return setOf(t, membersOf(t, k, changes)) }
	replaced := func(old, new string) []byte { return bytes.ReplaceAll(with(r, nil), []byte(old), []byte(new)) }
	n, padded := membersOf(t, r, nil).text("n"), base64.URLEncoding.EncodeToString
	for name, c := range map[string]struct {
		key openid.Key
		set []byte
	}{
		"padded modulus":         {r, with(r, members{"n": padded(number(r, "n"))})},
		"standard alphabet":      {r, with(r, members{"n": number(r, "n")})},
		"signed numbers":         {r, with(r, members{"n": append([]byte{0}, number(r, "n")...), "e": "AAAAAAABAAE"})},
		"wrapped modulus":        {r, with(r, members{"n": " " + n[:64] + "\r\n" + n[64:]})},
		"padded thumbprint":      {r, with(r, members{"x5t": padded(make([]byte, 20))})},
		"odd thumbprints":        {r, with(r, members{"x5t": "AB:CD", "x5t#S256": "", "x5u": "::"})},
		"negative serial number": {r, with(r, members{"x5c": certificateOf(t, r)})},
		"empty chain":            {r, with(r, members{"x5c": []string{}})},
		"null members":           {r, with(r, members{"use": nil, "alg": nil, "key_ops": nil, "x5t": nil})},
		"Java's algorithm name":  {r, with(r, members{"alg": "SHA256withRSA"})},
		"signing key for OAEP":   {r, with(r, members{"alg": "RSA-OAEP", "use": "sig"})},
		"private exponent alone": {r, with(r, members{"d": "AQAB"})},
		"members of other types": {r, with(r, members{"x": 1, "k": "?", "crv": []int{}})},
		"extra commas":           {r, replaced("}", ",}")},
		"missing commas":         {r, replaced(",", "\n")},
		"line break in a string": {r, replaced(n[:64], n[:64]+"\n\t")},
		"short coordinate":       {ec, with(ec, members{"x": number(ec, "x")[1:]})},
		"long coordinate":        {ec, with(ec, members{"y": append([]byte{0}, number(ec, "y")...)})},
		"EC certificate":         {ec, with(ec, members{"x5c": certificateOf(t, ec), "alg": "ES521"})},
		"padded Ed25519 key":     {ed, with(ed, members{"x": padded(number(ed, "x")), "alg": "Ed25519"})},
	} {
		keys, dropped, err := parseKeys(c.set)
		if err != nil || len(keys) != 1 {
			t.Errorf("%s: %v, %v", name, dropped, err)
			continue
		}
		signed, err := jose.ParseSignedCompact(c.key.Sign(openid.Claims{}, nil), algorithms)
		mustSucceed(t, err)
		if _, err := keys.verify(signed); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if keys, _, err := parseKeys(append([]byte("\ufeff"), with(r, nil)...)); len(keys) != 1 {
		t.Errorf("with a byte order mark: %v", err)
	}
}

// TestKeys_DroppedAreLogged: the log has the id and the reason of each dropped key once, however often the set
// changes, and a flood of them is cut short.
func TestKeys_DroppedAreLogged(t *testing.T) {
	r, ec := rsaKey(), openid.NewKey("ES256")
	reasons := map[string]members{
		"has 17 bits":         membersOf(t, r, members{"n": "AQAB"}),
		"exponent e must be":  membersOf(t, r, members{"e": "AQ"}),
		"is not one of this":  membersOf(t, r, members{"x5c": certificateOf(t, ec)}),
		"its use is":          membersOf(t, r, members{"use": "enc"}),
		"its alg is":          membersOf(t, r, members{"use": nil, "alg": "RSA-OAEP"}),
		"key_ops lack verify": membersOf(t, r, members{"key_ops": "verify"}),
		"not a valid public":  membersOf(t, ec, members{"x": "AQAB"}),
		"too large for":       membersOf(t, ec, members{"x": strings.Repeat("B", 44)}),
		"want P-256, P-384":   {"kty": "OKP", "crv": "Ed448"},
		"want RSA, EC or OKP": {"kty": "AKP"},
		"2 to 31 bits":        membersOf(t, r, members{"e": "AQAAAA8"}),
		"it is symmetric":     {"kty": "oct", "k": "hunter2"},
	}
	var set []members
	for reason, m := range reasons {
		m["kid"] = fmt.Sprintf("%x", reason)
		set = append(set, m)
	}
	o := Options{KeysFile: filepath.Join(t.TempDir(), "keys"), Issuer: openid.Issuer, Audiences: []string{openid.Audience}}
	write := func(keys ...members) { mustSucceed(t, os.WriteFile(o.KeysFile, setOf(t, keys...), 0o600)) }
	write(reasons["has 17 bits"])
	if _, err := New(o); !strings.Contains(fmt.Sprint(err), "has 17 bits") {
		t.Errorf("a file without a usable key: %v", err)
	}
	synctest.Test(t, func(t *testing.T) {
		write(append(set, membersOf(t, ec, nil))...)
		v := run(t, o, SavedKeys{})
		for round := range 30 {
			sleep(time.Second)
			write(append(set, membersOf(t, ec, nil), members{"kid": fmt.Sprint("new", round)})...)
		}
		v.stop()
		log := v.log.String()
		for reason, m := range reasons {
			_, after, _ := strings.Cut(log, m.text("kid"))
			if line, _, _ := strings.Cut(after, "\n"); !strings.Contains(line, reason) || strings.Contains(after, m.text("kid")) {
				t.Errorf("want one line with the id and %q", reason)
			}
		}
		if t.Failed() || strings.Count(log, "is not used") != droppedLinesMax || strings.Count(log, "further keys") != 1 || strings.Contains(log, "hunter2") {
			t.Errorf("the log has\n%s", log)
		}
	})
}

// TestValidate_Unverified: a claim is unverified only if that is allowed and no value is expected, as in Kafka 4.4.
func TestValidate_Unverified(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := openid.New("ES256")
		o := optionsFor(p)
		o.AllowUnverifiedAudience, o.AllowUnverifiedIssuer = true, true
		anyAudience, anyIssuer := o, o
		anyAudience.Audiences, anyIssuer.Issuer = nil, ""
		for _, c := range []struct {
			o                Options
			audience, issuer error
		}{{o, errAudience, errIssuer}, {anyAudience, nil, errIssuer}, {anyIssuer, errAudience, nil}} {
			v := run(t, c.o, SavedKeys{})
			for _, value := range []any{nil, "another"} {
				v.expect(fmt.Sprint("audience ", value), p.Token("alice", openid.Claims{"aud": value}), c.audience)
				v.expect(fmt.Sprint("issuer ", value), p.Token("alice", openid.Claims{"iss": value}), c.issuer)
			}
			v.expect("expired", p.Token("alice", openid.Claims{"exp": 1}), errExpired)
		}
		anyAudience.AllowUnverifiedAudience, anyIssuer.AllowUnverifiedIssuer = false, false
		if anyAudience.Validate() == nil || anyIssuer.Validate() == nil {
			t.Error("a claim is unverified although that is not allowed")
		}
	})
}

// TestKeys_OtherAlgorithm has the answers of jose4j 0.9.6 to a PS256 token whose key has the alg RS256.
func TestKeys_OtherAlgorithm(t *testing.T) {
	k := rsaKey()
	one, two := membersOf(t, k, members{"alg": "RS256", "kid": "one"}), membersOf(t, k, members{"alg": "RS256", "kid": "two"})
	ed := membersOf(t, openid.NewKey("EdDSA"), members{"kid": "one"})
	for name, c := range map[string]struct {
		id, refusal string
		set         []members
	}{
		"the only key":             {"one", "", []members{one}},
		"the only key with its id": {"one", "", []members{one, two}},
		"the only RSA key":         {"one", "", []members{one, ed}},
		"no id, and one RSA key":   {"", "", []members{one, ed}},
		"no id, and two RSA keys":  {"", "has no key", []members{one, two}},
		"two RSA keys with its id": {"one", "PS256, but that key is for RS256", []members{one, one}},
	} {
		keys, _, err := parseKeys(setOf(t, c.set...))
		mustSucceed(t, err)
		k.Algorithm, k.KeyID = "PS256", c.id
		signed, err := jose.ParseSignedCompact(k.Sign(openid.Claims{}, nil), algorithms)
		mustSucceed(t, err)
		if _, err := keys.verify(signed); (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%s: got %v, want the refusal %q", name, err, c.refusal)
		}
	}
}
