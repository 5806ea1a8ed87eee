package broker

import (
	"crypto/x509"
	"encoding/base64"
	"testing"
)

// TestSubjectOf compares the subject of a certificate with what Java's X500Principal.getName
// returns, which Kafka uses.
func TestSubjectOf(t *testing.T) {
	const want = `CN=bücher\;+UID=u7,2.5.4.5=#13023432,1.2.840.113549.1.9.1=#160d61406578616d706c652e6f7267,OU=\#x,OU=\ \ a\=b  \#1\ \ ,O=Example\, \"Inc.\" \<x\>,ST=Bayern,C=DE,DC=org,DC=example`
	der, err := base64.StdEncoding.DecodeString(`
MIIDEjCCArmgAwIBAgIUJKHdHVZFyQtygEptkF9moQL/2QMwCgYIKoZIzj0EAwIwgd0xFzAVBgoJkiaJk/IsZAEZFgdleGFtcGxl
MRMwEQYKCZImiZPyLGQBGRYDb3JnMQswCQYDVQQGEwJERTEPMA0GA1UECAwGQmF5ZXJuMRwwGgYDVQQKDBNFeGFtcGxlLCAiSW5j
LiIgPHg+MRQwEgYDVQQLDAsgIGE9YiAgIzEgIDELMAkGA1UECwwCI3gxHDAaBgkqhkiG9w0BCQEWDWFAZXhhbXBsZS5vcmcxCzAJ
BgNVBAUTAjQyMSMwDwYDVQQDDAhiw7xjaGVyOzAQBgoJkiaJk/IsZAEBDAJ1NzAgFw0yNjEyMjIwODQ0MjdaGA8yMTI2MTEyODA4
NDQyN1owgd0xFzAVBgoJkiaJk/IsZAEZFgdleGFtcGxlMRMwEQYKCZImiZPyLGQBGRYDb3JnMQswCQYDVQQGEwJERTEPMA0GA1UE
CAwGQmF5ZXJuMRwwGgYDVQQKDBNFeGFtcGxlLCAiSW5jLiIgPHg+MRQwEgYDVQQLDAsgIGE9YiAgIzEgIDELMAkGA1UECwwCI3gx
HDAaBgkqhkiG9w0BCQEWDWFAZXhhbXBsZS5vcmcxCzAJBgNVBAUTAjQyMSMwDwYDVQQDDAhiw7xjaGVyOzAQBgoJkiaJk/IsZAEB
DAJ1NzBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABCxxKPJ2Lkxp0MJrsdFkrhfNthxgNa6h5TWdLwr1F9/oqGbe7OAeptmtdepx
VBZVbFS4JZcygXphh4R+IVy8ZbCjUzBRMB0GA1UdDgQWBBT4MXu4H9NZOvYUSekZsC5keiqkijAfBgNVHSMEGDAWgBT4MXu4H9NZ
OvYUSekZsC5keiqkijAPBgNVHRMBAf8EBTADAQH/MAoGCCqGSM49BAMCA0cAMEQCIAZ04iyGUAsfKa5HhPwU8SVWauiWPGvwKMmD
6KB3n9pHAiBScK2kT+DDPmo8F6e44f/dMIAahP0kCKSZIO62DEXHEQ==`)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	if got := subjectOf(cert); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
