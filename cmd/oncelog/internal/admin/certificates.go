package admin

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"
)

// CertificateUse says what the process uses a certificate for. Its text is the value of a label.
type CertificateUse string

const (
	UseListener         CertificateUse = "listener"          // a listener presents it to clients
	UseTrustStore       CertificateUse = "truststore"        // a listener verifies clients with it
	UseClusterKey       CertificateUse = "cluster_key"       // this node presents it to other nodes
	UseClusterAuthority CertificateUse = "cluster_authority" // this node verifies other nodes with it
)

// Certificate is a certificate that the process uses.
type Certificate struct {
	*x509.Certificate
	Use      CertificateUse
	Listener string // its name; "" for the cluster
}

// expiresSoon is the time before its end from which a certificate is reported. The alert has it too.
const expiresSoon = 14 * 24 * time.Hour

// Valid reports whether peers accept the dates of the certificate at a time.
func (c Certificate) Valid(at time.Time) bool {
	return !at.Before(c.NotBefore) && !at.After(c.NotAfter)
}

// Problem returns what is wrong with the dates of the certificate at a time, or "".
func (c Certificate) Problem(at time.Time) string {
	switch left := c.NotAfter.Sub(at); {
	case left < 0:
		return "has expired"
	case at.Before(c.NotBefore):
		return "is not valid yet"
	case left < expiresSoon:
		return "expires soon"
	}
	return ""
}

// Name returns the subject, or the names of the hosts if the subject is empty.
func (c Certificate) Name() string {
	hosts := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return cmp.Or(c.Subject.String(), strings.Join(hosts, ","))
}

// Serial returns the serial number in hexadecimal, as openssl prints it.
func (c Certificate) Serial() string { return fmt.Sprintf("%X", c.SerialNumber.Bytes()) }

// Place returns where the certificate is configured.
func (c Certificate) Place() string {
	switch c.Use {
	case UseListener:
		return "key store of listener " + c.Listener
	case UseTrustStore:
		return "trust store of listener " + c.Listener
	case UseClusterKey:
		return "cluster key"
	}
	return "cluster authorities"
}

// Advice returns what to do about a problem of the certificate.
func (c Certificate) Advice() string {
	if c.Use == UseListener {
		return "Replace it; the broker reads a replaced key store file without a restart."
	}
	return "Replace it, and restart the broker."
}

// byExpiry returns certificates in the order in which they expire. Of those with the same labels in
// the metrics, it keeps the first.
func byExpiry(all []Certificate) []Certificate {
	all = slices.SortedStableFunc(slices.Values(all), func(a, b Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	seen := map[[4]string]bool{}
	return slices.DeleteFunc(all, func(c Certificate) bool {
		labels := [4]string{string(c.Use), c.Listener, c.Name(), c.Serial()}
		again := seen[labels]
		seen[labels] = true
		return again
	})
}

// addCertificates adds a finding for each kind of problem that certificates have.
func (l *findingList) addCertificates(all []Certificate, at time.Time) {
	var reported []string
	for _, c := range all {
		problem := c.Problem(at)
		if problem == "" || slices.Contains(reported, problem) {
			continue
		}
		reported = append(reported, problem)
		l.add(true, finding{levelWarning, fmt.Sprintf("A certificate in the %s %s", c.Place(), problem),
			"Connections that depend on it work only from " + dateText(c.NotBefore) + " to " + dateText(c.NotAfter) + ". " + c.Advice(), "certificates"})
	}
}

func dateText(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// certificateSeriesMax limits the series of certificates to those that expire first.
const certificateSeriesMax = 1000

func (e exposition) certificates(all []Certificate) {
	expiry := e.family("oncelog_certificate_expiry_time_seconds", gauge,
		"When a certificate that the broker uses expires, in seconds since 1970. The use is listener, truststore, cluster_key or cluster_authority.", "use", "listener", "subject", "serial")
	for _, c := range head(all, certificateSeriesMax).Rows {
		expiry(float64(c.NotAfter.Unix()), string(c.Use), c.Listener, c.Name(), c.Serial())
	}
}
