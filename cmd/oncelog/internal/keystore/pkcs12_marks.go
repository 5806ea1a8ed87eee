package keystore

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"hash"
	"slices"
)

// Java trusts a certificate of a PKCS12 file only if its bag has an attribute that marks it. The
// library does not return attributes, so this file reads the bags (RFC 7292) for them.

// Object identifiers.
const (
	oidEncryptedData = "1.2.840.113549.1.7.6"
	oidCertBag       = "1.2.840.113549.1.12.10.1.3"
	oidPBES2         = "1.2.840.113549.1.5.13"
	oidTrustMark     = "2.16.840.1.113894.746875.1.1"
)

// The functions of PBES2 (RFC 8018), by their identifiers.
var (
	keyHashes = map[string]func() hash.Hash{"": sha1.New, "1.2.840.113549.2.7": sha1.New, "1.2.840.113549.2.9": sha256.New,
		"1.2.840.113549.2.10": sha512.New384, "1.2.840.113549.2.11": sha512.New}
	aesKeyBytes = map[string]int{"2.16.840.1.101.3.4.1.2": 16, "2.16.840.1.101.3.4.1.22": 24, "2.16.840.1.101.3.4.1.42": 32}
)

// errLegacyCipher is returned for bags that are encrypted with RC2 or DES.
var errLegacyCipher = errors.New("its certificates are not encrypted with AES")

// typedValue is a ContentInfo, a CertBag or the start of a SafeBag: a value after the name of its type.
type typedValue struct {
	Type       asn1.ObjectIdentifier
	Value      asn1.RawValue `asn1:"tag:0,explicit"`
	Attributes []attribute   `asn1:"set,optional"`
}

type attribute struct {
	Type   asn1.ObjectIdentifier
	Values asn1.RawValue
}

// decoder keeps the first error of several steps of decoding.
type decoder struct{ err error }

func (d *decoder) decode(der []byte, into any) {
	if d.err == nil {
		_, d.err = asn1.Unmarshal(der, into)
	}
}

// markedCertificates returns the certificates that are marked as trusted. The caller has verified the
// password and the integrity of the file.
func markedCertificates(content []byte, password string) (marked []*x509.Certificate, _ error) {
	var d decoder
	var file struct {
		Version int
		Safe    typedValue
	}
	var safe []byte
	var sections []typedValue
	d.decode(content, &file)
	d.decode(file.Safe.Value.Bytes, &safe)
	d.decode(safe, &sections)
	for _, section := range sections {
		var bags []typedValue
		d.decode(d.plain(&section, password), &bags)
		for _, bag := range bags {
			if bag.Type.String() != oidCertBag || !slices.ContainsFunc(bag.Attributes, func(a attribute) bool { return a.Type.String() == oidTrustMark }) {
				continue
			}
			var inner typedValue
			var der []byte
			d.decode(bag.Value.Bytes, &inner)
			if d.decode(inner.Value.Bytes, &der); d.err != nil {
				return nil, d.err
			}
			c, err := x509.ParseCertificate(der)
			if err != nil {
				return nil, err
			}
			marked = append(marked, c)
		}
	}
	return marked, d.err
}

// plain returns the content of a section. Decrypted content still ends with its padding.
func (d *decoder) plain(section *typedValue, password string) (content []byte) {
	if section.Type.String() != oidEncryptedData {
		d.decode(section.Value.Bytes, &content)
		return content
	}
	var data struct {
		Version int
		Info    struct {
			Type      asn1.ObjectIdentifier
			Algorithm pkix.AlgorithmIdentifier
			Content   []byte `asn1:"tag:0,optional"`
		}
	}
	if d.decode(section.Value.Bytes, &data); d.err == nil && data.Info.Algorithm.Algorithm.String() != oidPBES2 {
		d.err = errLegacyCipher
	}
	var scheme struct{ Derivation, Cipher pkix.AlgorithmIdentifier }
	var derivation struct {
		Salt       []byte
		Iterations int
		KeyBytes   int                      `asn1:"optional"`
		Hash       pkix.AlgorithmIdentifier `asn1:"optional"`
	}
	var vector []byte
	d.decode(data.Info.Algorithm.Parameters.FullBytes, &scheme)
	d.decode(scheme.Derivation.Parameters.FullBytes, &derivation)
	d.decode(scheme.Cipher.Parameters.FullBytes, &vector)
	newHash, keyBytes := keyHashes[derivation.Hash.Algorithm.String()], aesKeyBytes[scheme.Cipher.Algorithm.String()]
	if d.err == nil && (newHash == nil || keyBytes == 0) {
		d.err = errLegacyCipher
	}
	if d.err != nil {
		return nil
	}
	var key []byte
	var block cipher.Block
	if key, d.err = pbkdf2.Key(newHash, password, derivation.Salt, derivation.Iterations, keyBytes); d.err == nil {
		block, d.err = aes.NewCipher(key)
	}
	if d.err == nil {
		content = make([]byte, len(data.Info.Content))
		cipher.NewCBCDecrypter(block, vector).CryptBlocks(content, data.Info.Content)
	}
	return content
}
