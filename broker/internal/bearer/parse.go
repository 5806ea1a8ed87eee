package bearer

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/json"

	"github.com/oncelog/oncelog/internal/basics/textfile"
)

// This file reads key sets as leniently as Kafka does, because providers are tested against Kafka and not against
// the RFCs. go-jose gets only the members that verify a signature, in their standard form, and validates those.

const rsaBitsMin = 2048 // as RFC 7518 and Kafka require

var (
	errNoKeySet = errors.New(`the content is not a JSON Web Key Set: want a JSON object with a list "keys"`)
	errOtherUse = errors.New("it is not meant for verifying signatures")
)

// droppedKey is a key of a set that cannot be used.
type droppedKey struct {
	id     string // or its position if it has none
	reason error
}

func (d droppedKey) String() string { return fmt.Sprintf("key %q: %v", d.id, d.reason) }

// parseKeys reads a JSON Web Key Set. It leaves out the keys that it cannot use, as RFC 7517 asks. A set without
// keys is valid: with it, a provider revokes all tokens.
func parseKeys(content []byte) (keys keySet, dropped []droppedKey, err error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if json.Unmarshal(strictJSON(textfile.Decode(content)), &set) != nil || set.Keys == nil {
		return nil, nil, errNoKeySet
	}
	for i, raw := range set.Keys {
		var m members
		key, err := m.parse(raw)
		switch id := m.text("kid"); {
		case err == nil:
			keys = append(keys, key)
		case id == "":
			dropped = append(dropped, droppedKey{fmt.Sprint("number ", i+1), err})
		default:
			dropped = append(dropped, droppedKey{fmt.Sprintf("%.128s", id), err})
		}
	}
	return keys, dropped, nil
}

// jsonToken matches a string, another value or a delimiter, but no comma.
var jsonToken = regexp.MustCompile(`(?s)"(?:[^"\\]|\\.)*"|[\w.+-]+|[^\s,]`)

var escapeSpace = strings.NewReplacer("\n", `\n`, "\r", `\r`, "\t", `\t`)

// strictJSON corrects what Kafka's parser tolerates: missing or extra commas, and line breaks in strings.
func strictJSON(lenient []byte) (strict []byte) {
	afterValue := false
	for _, token := range jsonToken.FindAll(lenient, -1) {
		if afterValue && !bytes.ContainsAny(token[:1], ":]}") {
			strict = append(strict, ',')
		}
		strict = append(strict, escapeSpace.Replace(string(token))...)
		afterValue = !bytes.ContainsAny(token[:1], ":[{")
	}
	return strict
}

// members are those of one JSON Web Key.
type members map[string]any

func (m members) text(name string) string {
	s, _ := m[name].(string)
	return s
}

// parse reads the members of a key, and returns its public part if it is an asymmetric key for signatures.
func (m *members) parse(raw []byte) (key jose.JSONWebKey, err error) {
	if json.Unmarshal(raw, m) != nil || *m == nil {
		return key, errors.New("it is not a JSON object, or it repeats a member")
	}
	if err := m.checkUse(); err != nil {
		return key, err
	}
	public, err := m.publicNumbers()
	if err != nil {
		return key, err
	}
	standard := members{"kty": m.text("kty"), "crv": m.text("crv"), "kid": (*m)["kid"]}
	for name, number := range public {
		standard[name] = base64.RawURLEncoding.EncodeToString(number)
	}
	if raw, err = json.Marshal(standard); err == nil {
		err = key.UnmarshalJSON(raw)
	}
	if err != nil {
		return key, fmt.Errorf("it is not a valid public key: %w", err)
	}
	// Only an RSA key fits several algorithms. Other labels than these restrict nothing, as in Kafka.
	if name := strings.ToUpper(m.text("alg")); m.text("kty") == "RSA" && rsaAlgorithm.MatchString(name) {
		key.Algorithm = name
	}
	return key, m.checkCertificate(public)
}

var (
	rsaAlgorithm        = regexp.MustCompile(`^[RP]S(256|384|512)$`)
	encryptionAlgorithm = regexp.MustCompile(`^(RSA1_5|RSA-OAEP|ECDH-)`)
)

// checkUse returns an errOtherUse if the provider has published the key for another purpose.
func (m members) checkUse() error {
	operations, _ := m["key_ops"].([]any)
	switch {
	case m["use"] != nil && m["use"] != "" && m["use"] != "sig":
		return fmt.Errorf("%w: its use is %.32q", errOtherUse, m.text("use"))
	case m["key_ops"] != nil && !slices.Contains(operations, any("verify")):
		return fmt.Errorf("%w: its key_ops lack verify", errOtherUse)
	case m["use"] != "sig" && encryptionAlgorithm.MatchString(m.text("alg")):
		return fmt.Errorf("%w: its alg is %.32q; if it signs tokens, set its use to sig", errOtherUse, m.text("alg"))
	}
	return nil
}

// coordinateBytes has the size of a coordinate, by curve.
var coordinateBytes = map[string]int{"P-256": 32, "P-384": 48, "P-521": 66}

// publicNumbers returns the members that make up the public key, in their standard sizes.
func (m members) publicNumbers() (map[string][]byte, error) {
	number := func(name string) *big.Int { return new(big.Int).SetBytes(decodeBase64(m.text(name))) }
	switch kind, curve := m.text("kty"), m.text("crv"); {
	case kind == "RSA":
		n, e := number("n"), number("e")
		if n.BitLen() < rsaBitsMin {
			return nil, fmt.Errorf("its modulus n has %d bits, want at least %d", n.BitLen(), rsaBitsMin)
		}
		if n.Bit(0) == 0 || e.Bit(0) == 0 || e.BitLen() < 2 || e.BitLen() > 31 {
			return nil, errors.New("its modulus n and its exponent e must be odd, and e must have 2 to 31 bits")
		}
		return map[string][]byte{"n": n.Bytes(), "e": e.Bytes()}, nil
	case kind == "EC" && coordinateBytes[curve] > 0:
		x, y, size := number("x"), number("y"), coordinateBytes[curve]
		if max(x.BitLen(), y.BitLen()) > 8*size {
			return nil, fmt.Errorf("its coordinates are too large for the curve %s", curve)
		}
		return map[string][]byte{"x": x.FillBytes(make([]byte, size)), "y": y.FillBytes(make([]byte, size))}, nil
	case kind == "OKP" && curve == "Ed25519":
		return map[string][]byte{"x": decodeBase64(m.text("x"))}, nil
	case kind == "EC" || kind == "OKP":
		return nil, fmt.Errorf("its curve is %.32q, want P-256, P-384, P-521 or Ed25519", curve)
	case kind == "oct":
		return nil, errors.New("it is symmetric, so anyone who can read the key set could forge tokens; use an RSA, EC or Ed25519 key")
	default:
		return nil, fmt.Errorf("its type is %.32q, want RSA, EC or OKP", kind)
	}
}

// checkCertificate returns an error if the key has a certificate for another key. It does not parse the
// certificate, because Go refuses some that Java accepts, such as those with a negative serial number.
func (m members) checkCertificate(public map[string][]byte) error {
	chain, _ := m["x5c"].([]any)
	if len(chain) == 0 {
		return nil
	}
	first, _ := chain[0].(string)
	certificate := decodeBase64(first)
	for _, number := range public {
		if !bytes.Contains(certificate, number) {
			return errors.New("its first certificate in x5c is not one of this key")
		}
	}
	return nil
}

// decodeBase64 decodes both alphabets of Base64. It ends at the padding, and skips all other characters.
func decodeBase64(encoded string) []byte {
	encoded, _, _ = strings.Cut(encoded, "=")
	encoded = notBase64.ReplaceAllString(toURLAlphabet.Replace(encoded), "")
	if len(encoded)%4 == 1 { // less than a byte
		encoded = encoded[:len(encoded)-1]
	}
	decoded, _ := base64.RawURLEncoding.DecodeString(encoded) // it has only valid characters, and a valid length
	return decoded
}

var (
	toURLAlphabet = strings.NewReplacer("+", "-", "/", "_")
	notBase64     = regexp.MustCompile(`[^\w-]`)
)
