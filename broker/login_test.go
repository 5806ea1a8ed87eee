package broker_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"math/big"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

// TestLogin_UsersOfListener: as in Kafka, the users of a listener count only there, PLAIN knows only
// them, and a name may have another password with SCRAM. A refused login is logged.
func TestLogin_UsersOfListener(t *testing.T) {
	var log bytes.Buffer // the handler locks it
	b := start(t, "", broker.Options{Store: oncelog.Options{Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))},
		Listeners: []broker.Listener{{}, {SASL: mechanisms, Users: map[string]string{"admin": "inside"}}, {SASL: mechanisms, Users: map[string]string{"app": "outside"}}}})
	altered, err := admin(t, b).AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "admin", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "stored"}})
	if err != nil || altered.Error() != nil {
		t.Fatal(err, altered)
	}
	for _, c := range []struct {
		listener                  int
		mechanism, user, password string
		want                      bool
	}{
		{1, broker.MechanismPlain, "admin", "inside", true},
		{2, broker.MechanismPlain, "app", "outside", true},
		{1, broker.MechanismSCRAM256, "admin", "stored", true},
		{2, broker.MechanismPlain, "admin", "inside", false},
		{2, broker.MechanismSCRAM512, "admin", "inside", false},
		{2, broker.MechanismPlain, "admin", "stored", false},
	} {
		client := connect(t, b, kgo.SeedBrokers(b.Addrs()[c.listener]), kgo.SASL(logins(c.user, c.password)[c.mechanism]))
		if err := client.Ping(t.Context()); (err == nil) != c.want {
			t.Errorf("%+v: %v", c, err)
		}
	}
	stop(t, b)
	if text := log.String(); !strings.Contains(text, `msg="refused a login" client=127.0.0.1:`) || !strings.Contains(text, "user=admin") || strings.Contains(text, "inside") {
		t.Errorf("the log has %s", text)
	}
}

// TestAdmission_Limits: a connection beyond a limit is closed.
func TestAdmission_Limits(t *testing.T) {
	all, local := netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("127.0.0.1/32")
	for name, c := range map[string]struct {
		options broker.Options
		served  int // of three
	}{
		"listed host":     {broker.Options{ConnectionsOfHosts: map[netip.Prefix]int{all: 0, local: 2}}, 2},
		"other host":      {broker.Options{ConnectionsOfHosts: map[netip.Prefix]int{all: 0, netip.MustParsePrefix("127.0.0.2/32"): 2}}, 0},
		"more than other": {broker.Options{ConnectionsOfHostMax: 1, ConnectionsOfHosts: map[netip.Prefix]int{local: 3}}, 3},
		"listener":        {broker.Options{Listeners: []broker.Listener{{ConnectionsMax: 1}}}, 1},
	} {
		b, served := start(t, "", c.options), 0
		for range 3 {
			n, err := net.Dial("tcp", b.Addr())
			if err != nil { // it was reset at once
				continue
			}
			defer n.Close()
			_ = n.SetDeadline(time.Now().Add(time.Minute))
			_, _ = n.Write(kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1)) // the read fails too
			if _, err := n.Read(make([]byte, 1)); err == nil {
				served++
			}
		}
		if served != c.served {
			t.Errorf("%s: %d connections are served, want %d", name, served, c.served)
		}
	}
}

var mechanisms = []string{broker.MechanismPlain, broker.MechanismSCRAM256, broker.MechanismSCRAM512}

// logins returns how a user can log in.
func logins(user, password string) map[string]sasl.Mechanism {
	a := scram.Auth{User: user, Pass: password}
	return map[string]sasl.Mechanism{
		broker.MechanismPlain:    plain.Auth{User: user, Pass: password}.AsMechanism(),
		broker.MechanismSCRAM256: a.AsSha256Mechanism(),
		broker.MechanismSCRAM512: a.AsSha512Mechanism(),
	}
}

// TestLogin: users log in with each mechanism, and others get nothing.
func TestLogin(t *testing.T) {
	b := start(t, "", broker.Options{Listeners: []broker.Listener{{SASL: mechanisms}}, Users: map[string]string{"admin": "old,=secret"}})
	for name, login := range logins("admin", "old,=secret") {
		if err := connect(t, b, kgo.SASL(login)).Ping(t.Context()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, bad := range []map[string]sasl.Mechanism{logins("admin", "wrong"), logins("nobody", "old,=secret")} {
		for name, login := range bad {
			client := connect(t, b, kgo.SASL(login))
			if err := client.Ping(t.Context()); !errors.Is(err, kerr.SaslAuthenticationFailed) {
				t.Errorf("%s with a wrong user or password: %v", name, err)
			}
		}
	}
	w := dial(t, b)
	w.request(1, kmsg.NewPtrMetadataRequest())
	w.closed()
}

// TestUsers: an administrator makes users and changes their passwords. They are stored, without
// the passwords.
func TestUsers(t *testing.T) {
	fs := oncelog.NewMemFS()
	o := broker.Options{Listeners: []broker.Listener{{SASL: mechanisms}}, Users: map[string]string{"admin": "secret"}, Store: oncelog.Options{FS: fs}}
	b := start(t, "", o)
	admin := kadm.NewClient(connect(t, b, kgo.SASL(logins("admin", "secret")[broker.MechanismPlain])))
	set := func(user, password string, m kadm.ScramMechanism) error {
		t.Helper()
		altered, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: user, Mechanism: m, Iterations: 4096, Password: password}})
		if err != nil {
			t.Fatal(err)
		}
		return altered.Error()
	}
	if err := errors.Join(set("alice", "apples", kadm.ScramSha256), set("bob", "pears", kadm.ScramSha512)); err != nil {
		t.Fatal(err)
	}
	if err := set("admin", "x", kadm.ScramSha256); !errors.Is(err, kerr.UnacceptableCredential) {
		t.Errorf("change a user of the options: %v", err)
	}
	stop(t, b)
	b = start(t, "", o)
	admin = kadm.NewClient(connect(t, b, kgo.SASL(logins("admin", "secret")[broker.MechanismPlain])))
	alice := logins("alice", "apples")
	if err := connect(t, b, kgo.SASL(alice[broker.MechanismSCRAM256])).Ping(t.Context()); err != nil {
		t.Error(err)
	}
	if err := connect(t, b, kgo.SASL(alice[broker.MechanismPlain])).Ping(t.Context()); err != nil {
		t.Error(err)
	}
	if err := connect(t, b, kgo.SASL(alice[broker.MechanismSCRAM512])).Ping(t.Context()); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("a mechanism that was not set: %v", err)
	}
	users, err := admin.DescribeUserSCRAMs(t.Context())
	if err != nil || len(users) != 2 || len(users["bob"].CredInfos) != 1 || users["bob"].CredInfos[0].Mechanism != kadm.ScramSha512 {
		t.Errorf("the users are %+v, %v", users, err)
	}
	if _, err := admin.AlterUserSCRAMs(t.Context(), []kadm.DeleteSCRAM{{User: "alice", Mechanism: kadm.ScramSha256}}, nil); err != nil {
		t.Fatal(err)
	}
	if err := connect(t, b, kgo.SASL(alice[broker.MechanismSCRAM256])).Ping(t.Context()); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("a deleted user: %v", err)
	}
}

// TestAccess_Rules: a user may do what rules allow, and no more.
func TestAccess_Rules(t *testing.T) {
	b := start(t, "", broker.Options{
		Listeners: []broker.Listener{{SASL: mechanisms}}, Users: map[string]string{"admin": "secret", "alice": "apples"},
		Access: broker.AccessOptions{Enforce: true, SuperUsers: []string{"User:admin"}},
	})
	admin := kadm.NewClient(connect(t, b, kgo.SASL(logins("admin", "secret")[broker.MechanismSCRAM256])))
	if _, err := admin.CreateTopics(t.Context(), 1, 1, nil, "orders", "orders.eu", "bills"); err != nil {
		t.Fatal(err)
	}
	alice := connect(t, b, kgo.SASL(logins("alice", "apples")[broker.MechanismSCRAM512]), kgo.DefaultProduceTopic("orders"))
	if err := alice.ProduceSync(t.Context(), record("orders", "1")).FirstErr(); err == nil {
		t.Error("a user without rights produces")
	}

	rules := kadm.NewACLs().Topics("orders").ResourcePatternType(kadm.ACLPatternPrefixed).Allow("User:alice").Operations(kadm.OpWrite, kadm.OpRead)
	created, err := admin.CreateACLs(t.Context(), rules)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range created {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	deny := kadm.NewACLs().Topics("orders.eu").ResourcePatternType(kadm.ACLPatternLiteral).Deny("User:*").Operations(kadm.OpWrite)
	if _, err := admin.CreateACLs(t.Context(), deny); err != nil {
		t.Fatal(err)
	}
	alice = connect(t, b, kgo.SASL(logins("alice", "apples")[broker.MechanismSCRAM512]))
	if err := alice.ProduceSync(t.Context(), record("orders", "1")).FirstErr(); err != nil {
		t.Errorf("an allowed topic: %v", err)
	}
	for _, topic := range []string{"orders.eu", "bills"} {
		if err := alice.ProduceSync(t.Context(), record(topic, "1")).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			t.Errorf("topic %s: %v", topic, err)
		}
	}
	topics, err := kadm.NewClient(alice).ListTopics(t.Context())
	if err != nil || len(topics) != 2 {
		t.Errorf("the user sees the topics %v, %v", topics.Names(), err)
	}
	listed, err := admin.DescribeACLs(t.Context(), kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Allow().AllowHosts().Deny().DenyHosts().Operations(kadm.OpAny))
	if err != nil || len(listed) == 0 || len(listed[0].Described) != 3 {
		t.Errorf("the rules are %+v, %v", listed, err)
	}
	deleted, err := admin.DeleteACLs(t.Context(), rules.AllowHosts())
	if err != nil || len(deleted) != 2 || len(deleted[0].Deleted) != 1 {
		t.Errorf("deleted %+v, %v", deleted, err)
	}
	if err := alice.ProduceSync(t.Context(), record("orders", "1")).FirstErr(); err == nil {
		t.Error("the user still produces")
	}
}

// certificate returns a certificate for a name, signed by ca, or by itself.
func certificate(t *testing.T, subject pkix.Name, ca *tls.Certificate) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: subject, NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: ca == nil, BasicConstraintsValid: true}
	parent, signer := c, any(key)
	if ca != nil {
		parent, signer = ca.Leaf, ca.PrivateKey
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, &key.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

// TestTLS_Certificates: the certificate of a client says who it is.
func TestTLS_Certificates(t *testing.T) {
	ca := certificate(t, pkix.Name{CommonName: "ca"}, nil)
	pool := x509.NewCertPool()
	pool.AddCert(ca.Leaf)
	b := start(t, "", broker.Options{
		Listeners: []broker.Listener{{TLS: &tls.Config{Certificates: []tls.Certificate{certificate(t, pkix.Name{CommonName: "broker"}, &ca)}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert}}},
		Access:    broker.AccessOptions{Enforce: true, SuperUsers: []string{"User:CN=billing,OU=Accounts,O=Example\\, Inc.,C=DE"}},
	})
	as := func(cert ...tls.Certificate) *kadm.Client {
		return kadm.NewClient(connect(t, b, kgo.DialTLSConfig(&tls.Config{RootCAs: pool, Certificates: cert}), kgo.RequestRetries(0)))
	}
	billing := pkix.Name{CommonName: "billing", OrganizationalUnit: []string{"Accounts"}, Organization: []string{"Example, Inc."}, Country: []string{"DE"}}
	if _, err := as(certificate(t, billing, &ca)).CreateTopic(t.Context(), 1, 1, nil, "orders"); err != nil {
		t.Error(err)
	}
	if _, err := as(certificate(t, pkix.Name{CommonName: "other"}, &ca)).CreateTopic(t.Context(), 1, 1, nil, "bills"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("another user: %v", err)
	}
	if _, err := as().ListTopics(t.Context()); err == nil {
		t.Error("a client without certificate is served")
	}
	if _, err := as(certificate(t, billing, nil)).ListTopics(t.Context()); err == nil {
		t.Error("a certificate that nobody has signed is taken")
	}
	w := dial(t, b) // without encryption
	w.request(1, kmsg.NewPtrMetadataRequest())
	if answer, err := io.ReadAll(w); errors.Is(err, os.ErrDeadlineExceeded) || len(answer) > 10 { // an alert of TLS is short
		t.Errorf("a client without encryption got %x, %v", answer, err)
	}
}

// TestLogin_Again: a client that does not log in again in time loses its connection.
func TestLogin_Again(t *testing.T) {
	t.Parallel() // it waits
	const lifetime = 3 * time.Second
	b := start(t, "", broker.Options{Listeners: []broker.Listener{{SASL: mechanisms}}, Users: map[string]string{"alice": "apples", "bob": "pears"}, LoginMax: lifetime})
	logIn := func(w *wire, user, password string) *kmsg.SASLAuthenticateResponse {
		t.Helper()
		handshake := kmsg.NewPtrSASLHandshakeRequest()
		handshake.Version, handshake.Mechanism = 1, broker.MechanismPlain
		w.request(1, handshake)
		w.response()
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.Version, req.SASLAuthBytes = 1, []byte("\x00"+user+"\x00"+password)
		w.request(2, req)
		_, body := w.response()
		resp := kmsg.NewPtrSASLAuthenticateResponse()
		if resp.Version = 1; resp.ReadFrom(body) != nil {
			t.Fatalf("%x", body)
		}
		return resp
	}
	works := func(w *wire) {
		t.Helper()
		w.request(3, kmsg.NewPtrMetadataRequest())
		w.response()
	}
	late, renewing, changing := dial(t, b), dial(t, b), dial(t, b)
	for _, w := range []*wire{late, renewing, changing} {
		if resp := logIn(w, "alice", "apples"); resp.ErrorCode != 0 || resp.SessionLifetimeMillis != lifetime.Milliseconds() {
			t.Fatalf("%+v", resp)
		}
		works(w)
	}
	if resp := logIn(changing, "bob", "pears"); resp.ErrorCode != kerr.SaslAuthenticationFailed.Code {
		t.Errorf("another user on the same connection: %+v", resp)
	}
	time.Sleep(lifetime / 2)
	logIn(renewing, "alice", "apples")
	time.Sleep(lifetime / 2) // the first sessions have expired now, and half of the renewed one is left
	works(renewing)
	late.request(4, kmsg.NewPtrMetadataRequest())
	late.closed()
}

// checkPrivate fails unless some files below a directory have hashes, and only their owner can read them.
func checkPrivate(t *testing.T, when, dir string, want int) {
	t.Helper()
	found := 0
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err != nil || info.Size() > 1<<20 {
			return err
		}
		content, err := os.ReadFile(path)
		if bytes.Contains(content, []byte("stored_key")) {
			if found++; info.Mode()&0o077 != 0 {
				t.Errorf("%s: %s has mode %o", when, path, info.Mode())
			}
		}
		return err
	})
	if err != nil || found != want {
		t.Errorf("%s: %d files have hashes, want %d: %v", when, found, want, err)
	}
}

// TestUsers_HashesArePrivate follows the hashes of passwords into every file that gets them. The
// directory is one that a group shares, where other files are open to the group.
func TestUsers_HashesArePrivate(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	manifest := filepath.Join(dir, "oncelog.manifest")
	expose := func(path string, content []byte) {
		must(os.WriteFile(path, content, 0o666))
		must(os.Chmod(path, 0o666))
	}
	must(os.Chmod(dir, 0o775))
	b := start(t, dir, broker.Options{})
	expose(manifest+".tmp", nil) // as after a crash
	altered, err := admin(t, b).AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "apples"}})
	must(err)
	must(altered.Error())
	checkPrivate(t, "with the first user", dir, 1)
	stop(t, b)

	content, err := os.ReadFile(manifest)
	must(err)
	expose(manifest, content)
	expose(manifest+".1.kept", content)
	b = start(t, dir, broker.Options{})
	checkPrivate(t, "after an earlier release", dir, 2)

	must(os.Mkdir(filepath.Join(dir, "__cluster_metadata-0"), 0o755))
	expose(filepath.Join(dir, "__cluster_metadata-0", "00000000000000000000.log"), []byte("stored_key"))
	expose(filepath.Join(dir, "bootstrap.checkpoint"), []byte("stored_key"))
	backup := filepath.Join(t.TempDir(), "backup")
	must(b.Store().Snapshot(t.Context(), backup))
	checkPrivate(t, "in a backup with Kafka's metadata", backup, 3)
	stop(t, b)
	must(os.RemoveAll(filepath.Join(dir, "__cluster_metadata-0")))
	must(os.Remove(filepath.Join(dir, "bootstrap.checkpoint")))

	content, err = os.ReadFile(manifest)
	must(err)
	content[bytes.Index(content, []byte("alice"))] ^= 1
	expose(manifest, content)
	_, err = oncelog.Repair(t.Context(), dir, oncelog.RepairOptions{Apply: true})
	must(err)
	checkPrivate(t, "after a repair", dir, 3)
}
