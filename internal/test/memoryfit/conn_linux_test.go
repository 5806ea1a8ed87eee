package memoryfit

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// conn sends requests as they are, and repeats none.
type conn struct{ net.Conn }

func frame(req kmsg.Request) []byte { return new(kmsg.RequestFormatter).AppendRequest(nil, req, 1) }

func (c conn) receive(req kmsg.Request) (kmsg.Response, error) {
	if err := c.SetReadDeadline(time.Now().Add(2 * time.Minute)); err != nil {
		return nil, err
	}
	var size [4]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(c, body); err != nil {
		return nil, err
	}
	resp, header := req.ResponseKind(), 4
	if resp.IsFlexible() {
		header++
	}
	return resp, resp.ReadFrom(body[header:])
}

// askAll sends n requests in a row, and returns their responses.
func askAll[R kmsg.Response](t *testing.T, c conn, n int, next func(i int) kmsg.Request) (all []R) {
	t.Helper()
	var req kmsg.Request
	var frames []byte
	for i := range n {
		req = next(i)
		frames = append(frames, frame(req)...)
	}
	go c.Write(frames) // If it fails, so does the read.
	for range n {
		resp, err := c.receive(req)
		must(t, err)
		all = append(all, resp.(R))
	}
	return all
}

func ask[R kmsg.Response](t *testing.T, c conn, req kmsg.Request) R {
	t.Helper()
	return askAll[R](t, c, 1, func(int) kmsg.Request { return req })[0]
}

// encryption returns the environment of a broker whose listener has TLS, and the configuration of its clients.
func encryption(t *testing.T) ([]string, *tls.Config) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	template := &x509.Certificate{DNSNames: []string{"localhost"}, NotAfter: time.Now().Add(24 * time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	chain, file := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), filepath.Join(t.TempDir(), "broker.pem")
	must(t, os.WriteFile(file, append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), chain...), 0o600))
	client := &tls.Config{ServerName: "localhost", RootCAs: x509.NewCertPool()}
	client.RootCAs.AppendCertsFromPEM(chain)
	return []string{"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:SSL", "KAFKA_SSL_KEYSTORE_TYPE=PEM", "KAFKA_SSL_KEYSTORE_LOCATION=" + file}, client
}
