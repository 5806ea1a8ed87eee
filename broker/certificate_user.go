package broker

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

// userOf returns the user that has a verified certificate.
func (o *Listener) userOf(cert *x509.Certificate) (user string, err error) {
	user = subjectOf(cert)
	if o.UserOf != nil && len(o.SASL) == 0 {
		if user, err = o.UserOf(user); err != nil {
			return "", fmt.Errorf("%w: %w", errMalformed, err)
		}
	}
	return "User:" + user, nil
}

// subjectOf returns the subject of a certificate as Kafka writes it in the name of a user, such as
// CN=billing,OU=Accounts,O=Example (RFC 2253).
func subjectOf(cert *x509.Certificate) string {
	var names []asn1.RawValue
	if _, err := asn1.Unmarshal(cert.RawSubject, &names); err != nil {
		return cert.Subject.String()
	}
	var parts []string
	for _, name := range slices.Backward(names) {
		var attributes []string
		for rest := name.Bytes; len(rest) > 0; {
			var a attribute
			var err error
			if rest, err = asn1.Unmarshal(rest, &a); err != nil {
				return cert.Subject.String()
			}
			attributes = append(attributes, a.String())
		}
		parts = append(parts, strings.Join(attributes, "+"))
	}
	return strings.Join(parts, ",")
}

// attributeNames are the short names of attributes that RFC 2253 has. Others are written as
// numbers.
var attributeNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.6": "C", "2.5.4.9": "STREET",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

type attribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

func (a *attribute) String() string {
	name := attributeNames[a.Type.String()]
	var text string
	if _, err := asn1.Unmarshal(a.Value.FullBytes, &text); name == "" || err != nil {
		return a.Type.String() + "=#" + hex.EncodeToString(a.Value.FullBytes)
	}
	first, last := len(text)-len(strings.TrimLeft(text, " ")), len(strings.TrimRight(text, " "))
	var b strings.Builder
	for i, r := range text {
		if i < first || i >= last || strings.ContainsRune(`,=+<>#;"\`, r) {
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return name + "=" + b.String()
}
