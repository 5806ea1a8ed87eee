package admin

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/broker"
)

// TestCertificates_PageAndMetrics: each use of a certificate is listed, and one that ends is a finding.
func TestCertificates_PageAndMetrics(t *testing.T) {
	b := newBed(t, broker.Options{})
	const day = 24 * time.Hour
	for _, use := range []CertificateUse{UseListener, UseTrustStore, UseClusterKey, UseClusterAuthority} {
		for want, dates := range map[string][2]time.Duration{"has expired": {-9 * day, -day}, "expires soon": {-day, 13 * day}, "is not valid yet": {day, 99 * day}, "": {-day, 15 * day}} {
			c := Certificate{&x509.Certificate{Subject: pkix.Name{CommonName: "<b"}, SerialNumber: big.NewInt(0xabc), NotBefore: time.Now().Add(dates[0]), NotAfter: time.Now().Add(dates[1])}, use, "SSL"}
			b.admin.certificates = func() []Certificate { return []Certificate{c, c} } // a store can have a certificate twice
			b.admin.Serves(b.broker, "", false)
			title := "All is well"
			if want != "" {
				title = "A certificate in the " + c.Place() + " " + want
			}
			b.want("/", http.StatusOK, "<title>"+title, `<bdi>CN=\&lt;b</bdi>`, dateText(c.NotAfter))
			series := fmt.Sprintf(`oncelog_certificate_expiry_time_seconds{listener="SSL",serial="0ABC",subject="CN=\\<b",use="%s"} %g`, use, float64(c.NotAfter.Unix()))
			if metrics := b.want("/metrics", http.StatusOK); strings.Count(metrics, series) != 1 {
				t.Errorf("the metrics lack %s", series)
			}
		}
	}
}
