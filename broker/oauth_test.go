package broker

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/test/openid"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/test/serveproc"
)

// TestOAuth_InvalidTokens: each check refuses a token on every node, and the log has the reason.
func TestOAuth_InvalidTokens(t *testing.T) {
	withTokenBeds(t, nil, func(t *testing.T, k *tokenBed) {
		p, now := k.provider, time.Now().Unix()
		valid := strings.Split(p.Token("admin", nil), ".")
		forged := openid.NewKey("ES256")
		forged.KeyID = p.Key().KeyID
		symmetric := openid.Key{Key: openid.KeySet(p.Key()), KeyID: p.Key().KeyID, Algorithm: "HS256"}
		var cases sync.WaitGroup
		for _, c := range []struct{ token, reason string }{
			{base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + valid[1] + ".", "is unsigned"},
			{symmetric.Sign(p.Claims("admin", nil), nil), "is symmetric"},
			{forged.Sign(p.Claims("admin", nil), nil), "signature is wrong"},
			{p.Token("admin", openid.Claims{"iss": "https://other.example"}), "another issuer"},
			{p.Token("admin", openid.Claims{"aud": "mail"}), "another audience"},
			{p.Token("admin", openid.Claims{"exp": now - 60}), "has expired"},
			{p.Token("admin", openid.Claims{"nbf": now + 3000}), "not valid yet"},
			{"an-opaque-token-of-another-service", "not a signed JWT"},
		} {
			cases.Go(func() {
				k.onEach(c.reason, func(t *testing.T, b *Broker) { k.refused(t, b, c.reason, c.token) })
				if !strings.Contains(k.logged(), c.reason) {
					t.Errorf("the log lacks %q", c.reason)
				}
			})
		}
		cases.Wait()
		if n := k.node().Metrics().LoginsRefused; n != 8 {
			t.Errorf("a node counts %d refusals, want 8", n)
		}
	})
}

// TestOAuth_Exchange: the steps that RFC 7628 has besides a plain token.
func TestOAuth_Exchange(t *testing.T) {
	withTokenBeds(t, nil, func(t *testing.T, k *tokenBed) {
		b, valid, invalid := k.node(), k.bearer(k.provider.Token("admin", nil)), k.bearer("invalid")
		metadata := metadataOfTopic("orders")
		for message, want := range map[string]int16{
			strings.Replace(valid, "n,,", "n,a=admin,", 1):                        0,
			strings.Replace(valid, "\x01\x01", "\x01logicalCluster=a\x01\x01", 1): 0,
			strings.Replace(valid, "n,,", "n,a=bob,", 1):                          errorcode.SASLAuthenticationFailed,
			strings.TrimSuffix(valid, "\x01"):                                     errorcode.SASLAuthenticationFailed,
		} {
			p := newPipeline(t, b)
			if resp := p.beginLogin(MechanismOAuthBearer, message); resp.ErrorCode != want || len(resp.SASLAuthBytes) > 0 {
				t.Errorf("%q: %+v, want the code %d", message, resp, want)
			} else if want != 0 {
				p.mustBeClosed("after a refusal", metadata)
			}
		}

		p := newPipeline(t, b)
		p.beginLogin(MechanismOAuthBearer, invalid)
		p.mustBeClosed("a request instead of the acknowledgement", metadata)

		p = newPipeline(t, b)
		p.beginLogin(MechanismOAuthBearer, invalid)
		if resp := roundTrip[*kmsg.SASLAuthenticateResponse](p, saslMessage(valid)); resp.ErrorCode != errorcode.SASLAuthenticationFailed {
			t.Errorf("a token instead of the acknowledgement: %+v", resp)
		}

		p = newPipeline(t, b) // after version 0 of the handshake, messages have no header
		roundTrip[*kmsg.SASLHandshakeResponse](p, &kmsg.SASLHandshakeRequest{Mechanism: MechanismOAuthBearer})
		size := []byte{1, 1, 1, 1}
		if _, err := p.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(valid))), valid...)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(p, size); err != nil || binary.BigEndian.Uint32(size) != 0 {
			t.Fatalf("the answer without a header has the size %x, %v", size, err)
		}
		if resp := settledAt[*kmsg.MetadataResponse](p, metadata); resp.Topics[0].ErrorCode != 0 {
			t.Errorf("after a message without a header: %+v", resp)
		}
	})
}

// TestOAuth_Principal: the subject is the user for ACLs and in the audit log, also of a forwarded request.
func TestOAuth_Principal(t *testing.T) {
	withTokenBeds(t, nil, func(t *testing.T, k *tokenBed) {
		k.checkSubjectDecides(t, k.node())
		if log := k.logged(); !strings.Contains(log, "User:CN=Müller,O=Example") || !strings.Contains(log, "User:bob") {
			t.Errorf("the log lacks the users:\n%s", log)
		}
		for subject, want := range map[string]error{"admin": nil, "bob": kerr.TopicAuthorizationFailed} {
			if err := k.clientOf(subject, kgo.DisableIdempotentWrite()).ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); !errors.Is(err, want) {
				t.Errorf("%s produces: %v, want %v", subject, err, want)
			}
		}
	})
}

// TestOAuth_Quota: the subject is the user for quotas, also of a forwarded request.
func TestOAuth_Quota(t *testing.T) {
	withTokenBeds(t, nil, func(t *testing.T, k *tokenBed) {
		b := k.node()
		p := k.accepted(t, b, k.provider.Token("admin", nil))
		for _, c := range []struct {
			limited, topic string
			want           int16
		}{{"bob", "a", 0}, {"bob", "b", 0}, {"admin", "c", 0}, {"admin", "d", kerr.ThrottlingQuotaExceeded.Code}} {
			settledAt[*kmsg.AlterClientQuotasResponse](p, setQuota("user="+c.limited, "controller_mutation_rate", 0.001))
			create := newTopic(6, c.topic, 2)
			create.TimeoutMillis, create.Topics[0].ReplicationFactor = 30_000, -1
			if code := settledAt[*kmsg.CreateTopicsResponse](p, create).Topics[0].ErrorCode; code != c.want {
				t.Errorf("admin creates %s with a quota for %s: code %d, want %d", c.topic, c.limited, code, c.want)
			}
		}
	})
}

// TestOAuth_Keys: tokens with unknown keys cause few requests, and none to the URLs in them. A new key works at once.
func TestOAuth_Keys(t *testing.T) {
	sample.Slow(t)
	withTokenBeds(t, nil, func(t *testing.T, k *tokenBed) {
		own := openid.NewKey("ES256")
		var visits atomic.Int64
		second := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			visits.Add(1)
			_, _ = w.Write(openid.KeySet(own))
		}))
		defer second.Close()
		k.onEach("first key", func(t *testing.T, b *Broker) { k.accepted(t, b, k.provider.Token("alice", nil)) })
		before, began := k.provider.KeyRequests.Load(), time.Now()
		k.provider.Publish(openid.NewKey("ES256"))
		var clients sync.WaitGroup
		for i := range 10 {
			key := own
			if i > 0 {
				key.KeyID = second.URL + strings.Repeat("/k", i)
			}
			token := key.Sign(k.provider.Claims("admin", openid.Claims{"iss": second.URL}), openid.Claims{"jku": second.URL, "x5u": second.URL})
			clients.Go(func() {
				k.onEach("unknown key", func(t *testing.T, b *Broker) { k.refused(t, b, "an unknown key", token) })
			})
		}
		k.onEach("new key", func(t *testing.T, b *Broker) {
			k.accepted(t, b, k.provider.Key().Sign(k.provider.Claims("alice", nil), openid.Claims{"jku": second.URL}))
		})
		clients.Wait()
		nodes := int64(1)
		if k.cluster != nil {
			nodes = 3
		}
		if n, most := k.provider.KeyRequests.Load()-before, nodes*int64(1+time.Since(began)/(2*time.Second)); n > most {
			t.Errorf("the provider got %d requests, want at most %d", n, most)
		}
		if visits.Load() > 0 {
			t.Error("a URL in a token was fetched")
		}
	})
}

// TestOAuth_ProviderDown: known keys work during an outage, also after a restart. A client with a newer key is not
// refused, which would be final for it, but disconnected.
func TestOAuth_ProviderDown(t *testing.T) {
	sample.Slow(t)
	quick := func(l *Listener) {
		l.OAuth.Refresh, l.OAuth.RetryBackoffMax = 100*time.Millisecond, 100*time.Millisecond
	}
	withTokenBeds(t, quick, func(t *testing.T, k *tokenBed) {
		known := k.provider.Token("alice", nil)
		k.onEach("before", func(t *testing.T, b *Broker) { k.accepted(t, b, known) })
		k.provider.Down.Store(true)
		until(t, "the outage is logged", func() bool { return strings.Contains(k.logged(), "HTTP status 503") })
		newer := openid.NewKey("ES256")
		during := func(t *testing.T, b *Broker) {
			k.accepted(t, b, known)
			p := newPipeline(t, b)
			p.chooseMechanism(MechanismOAuthBearer)
			p.mustBeClosed("a newer key", saslMessage(k.bearer(newer.Sign(k.provider.Claims("alice", nil), nil))))
		}
		k.onEach("during", during)
		k.restart()
		k.onEach("restarted", during)
		k.provider.Publish(newer)
		k.provider.Down.Store(false)
		k.onEach("after", func(t *testing.T, b *Broker) {
			k.accepted(t, b, k.provider.Token("alice", nil))
			k.refused(t, b, "a removed key", known)
		})
	})
}

func TestOAuth_KeysFile(t *testing.T) {
	sample.Slow(t)
	first, second := openid.NewKey("ES256"), openid.NewKey("EdDSA")
	write := func(file string, key openid.Key) {
		if err := os.WriteFile(file, openid.KeySet(key), 0o600); err != nil {
			t.Error(err)
		}
	}
	fromFile := func(l *Listener) {
		l.OAuth.KeysURL, l.OAuth.KeysFile = "", filepath.Join(t.TempDir(), "keys.json")
		write(l.OAuth.KeysFile, first)
	}
	withTokenBeds(t, fromFile, func(t *testing.T, k *tokenBed) {
		claims := k.provider.Claims("alice", nil)
		k.onEach("first", func(t *testing.T, b *Broker) { k.accepted(t, b, first.Sign(claims, nil)) })
		write(k.options.Listeners[0].OAuth.KeysFile, second)
		k.onEach("second", func(t *testing.T, b *Broker) {
			k.accepted(t, b, second.Sign(claims, nil))
			k.refused(t, b, "a removed key", first.Sign(claims, nil))
		})
	})
}

// TestOAuth_Sessions: a session ends with its token or at the limit, unless the same user renews it.
func TestOAuth_Sessions(t *testing.T) {
	sample.Slow(t)
	limits := func(l *Listener) { l.LoginMax, l.OAuth.LoginMax = time.Minute, 10*time.Minute }
	withTokenBeds(t, limits, func(t *testing.T, k *tokenBed) {
		b, metadata := k.node(), metadataOfTopic("orders")
		lasting := func(subject string) string { return k.bearer(k.provider.Token(subject, nil)) }
		const password = "\x00alice\x00apples"
		if resp := newPipeline(t, b).beginLogin(MechanismOAuthBearer, lasting("alice")); resp.SessionLifetimeMillis != 600_000 {
			t.Errorf("a token for an hour: %+v, want the limit of tokens", resp)
		}
		if resp := newPipeline(t, b).beginLogin(MechanismPlain, password); resp.SessionLifetimeMillis != 60_000 {
			t.Errorf("a password: %+v, want the limit of the listener", resp)
		}
		for _, other := range [][2]string{{MechanismOAuthBearer, lasting("bob")}, {MechanismPlain, password}} {
			p := k.accepted(t, b, k.provider.Token("alice", nil))
			if resp := p.beginLogin(other[0], other[1]); resp.ErrorCode != errorcode.SASLAuthenticationFailed {
				t.Errorf("a renewal as another user or with another mechanism: %+v", resp)
			}
			p.mustBeClosed("after a failed renewal", metadata)
		}
		p := k.accepted(t, b, k.provider.Token("alice", nil))
		p.beginLogin(MechanismOAuthBearer, k.bearer("invalid"))
		p.mustBeClosed("after a renewal with an invalid token", metadata)

		// The logins must precede the end of their token, so a slow machine repeats them with a longer one.
		var expires time.Time
		var late, early, idle *pipeline
		for lifetime := 3 * time.Second; !time.Now().Before(expires); lifetime *= 2 {
			expires = time.Now().Add(lifetime).Truncate(time.Second)
			late, early, idle = k.sessionUntil(t, b, expires), k.sessionUntil(t, b, expires), k.sessionUntil(t, b, expires)
			early.beginLogin(MechanismOAuthBearer, lasting("alice"))
		}
		time.Sleep(time.Until(expires) + 10*time.Millisecond)
		late.mustBeClosed("after the token has expired", metadata)
		roundTrip[*kmsg.MetadataResponse](early, metadata)
		idle.beginLogin(MechanismOAuthBearer, lasting("alice")) // clients renew only before their next request
		roundTrip[*kmsg.MetadataResponse](idle, metadata)
	})
}

// sessionUntil logs alice in with a token that expires at a time. If the answer comes before that time, it must
// say that the session ends with the token.
func (k *tokenBed) sessionUntil(t *testing.T, b *Broker, expires time.Time) *pipeline {
	t.Helper()
	p, token := newPipeline(t, b), k.bearer(k.provider.Token("alice", openid.Claims{"exp": expires.Unix()}))
	most := time.Until(expires).Milliseconds()
	ms := p.beginLogin(MechanismOAuthBearer, token).SessionLifetimeMillis
	if least := time.Until(expires).Milliseconds(); least > 0 && (ms < least || ms > most) {
		t.Errorf("the session lasts %d ms, want %d to %d", ms, least, most)
	}
	return p
}

// TestOAuth_SessionsThatWait: a Fetch does not wait beyond its session, records that a quota has held back beyond
// it are stored, and renewals wait for each other.
func TestOAuth_SessionsThatWait(t *testing.T) {
	sample.Slow(t)
	withTokenBeds(t, func(l *Listener) { l.OAuth.LoginMax = 2 * time.Second }, func(t *testing.T, k *tokenBed) {
		b, token := k.single, k.provider.Token("admin", nil)
		if k.cluster != nil {
			b = k.cluster.running[k.cluster.inSync()]
		}
		limit := func(rate float64) {
			settledAt[*kmsg.AlterClientQuotasResponse](k.accepted(t, b, token), setQuota("user=admin", "producer_byte_rate", rate))
		}
		limit(1)
		producer, records := k.accepted(t, b, token), produceOrders(zeros(t, batch.Plain, 300))
		records.Acks = 0
		producer.post(records, records, records)
		untilMuted(t, b, 1)

		consumer, fetch := k.accepted(t, b, token), fetchOrders(1, time.Hour)
		fetch.MinBytes = 1 << 20
		roundTrip[*kmsg.FetchResponse](consumer, fetch)

		renewing, began := k.accepted(t, b, token), time.Now()
		for range 2 {
			renewing.beginLogin(MechanismOAuthBearer, k.bearer(token))
		}
		if took := time.Since(began); took < time.Second {
			t.Errorf("two renewals took %v, want a second between them", took)
		}

		limit(0) // the producer's session has ended before the consumer's
		until(t, "all records are stored", func() bool { return endOfOrders(t, b) == 3 })
		producer.mustBeClosed("another request after the session", metadataOfTopic("orders"))
	})
}

// renewals counts the connections of a client, and their authentications.
type renewals struct{ connections, handshakes atomic.Int64 }

func (r *renewals) OnBrokerConnect(kgo.BrokerMetadata, time.Duration, net.Conn, error) {
	r.connections.Add(1)
}

func (r *renewals) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.SASLHandshake.Int16() {
		r.handshakes.Add(1)
	}
}

// TestLogin_ClientRenews: with each mechanism, franz-go renews its sessions on the same connections while it produces.
func TestLogin_ClientRenews(t *testing.T) {
	sample.Slow(t)
	withTokenBeds(t, func(l *Listener) { l.LoginMax = 2 * time.Second }, func(t *testing.T, k *tokenBed) {
		acl := kmsg.CreateACLsRequestCreation{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "orders", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: "User:alice", Host: "*", Operation: kmsg.ACLOperationWrite, PermissionType: kmsg.ACLPermissionTypeAllow}
		resp, err := (&kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{acl}}).RequestWith(t.Context(), k.clientOf("admin"))
		if err != nil || resp.Results[0].ErrorCode != 0 {
			t.Fatal(resp, err)
		}
		secret := scram.Auth{User: "alice", Pass: "apples"}
		var clients sync.WaitGroup
		for _, m := range []sasl.Mechanism{nil, plain.Auth{User: "alice", Pass: "apples"}.AsMechanism(), secret.AsSha256Mechanism(), secret.AsSha512Mechanism()} {
			var seen renewals
			o := []kgo.Opt{kgo.WithHooks(&seen), kgo.DisableIdempotentWrite(), kgo.MetadataMinAge(10 * time.Millisecond)}
			var c *kgo.Client
			if m == nil {
				c = k.clientOf("alice", o...)
			} else {
				c = client(t, k.node(), append(o, kgo.SASL(m))...)
			}
			clients.Go(func() {
				for end := time.Now().Add(time.Minute); seen.handshakes.Load() < seen.connections.Load()+3; time.Sleep(100 * time.Millisecond) {
					if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil || time.Now().After(end) {
						t.Errorf("%T: %v after %d handshakes on %d connections", m, err, seen.handshakes.Load(), seen.connections.Load())
						return
					}
				}
			})
		}
		clients.Wait()
	})
}

func TestOAuth_InvalidOptions(t *testing.T) {
	for name, change := range map[string]func(*Listener){
		"no options":        func(l *Listener) { l.OAuth = nil },
		"no mechanism":      func(l *Listener) { l.SASL = []string{MechanismPlain} },
		"no SASL":           func(l *Listener) { l.SASL = nil },
		"unused passwords":  func(l *Listener) { l.Users = map[string]string{"alice": "apples"} },
		"no issuer":         func(l *Listener) { l.OAuth.Issuer = "" },
		"no audience":       func(l *Listener) { l.OAuth.Audiences = nil },
		"an empty audience": func(l *Listener) { l.OAuth.Audiences = []string{"kafka", ""} },
		"no keys":           func(l *Listener) { l.OAuth.KeysURL = "" },
		"keys twice":        func(l *Listener) { l.OAuth.KeysFile = "keys.json" },
		"a path as the URL": func(l *Listener) { l.OAuth.KeysURL = "/keys.json" },
		"a negative skew":   func(l *Listener) { l.OAuth.ClockSkew = -1 },
	} {
		l := Listener{SASL: []string{MechanismOAuthBearer}, OAuth: &OAuthOptions{KeysURL: "https://login.example/keys", Issuer: "a", Audiences: []string{"kafka"}}}
		if err := (Options{Listeners: []Listener{l}}).Validate(); err != nil {
			t.Fatal(err)
		}
		change(&l)
		if err := (Options{Listeners: []Listener{l}}).Validate(); !errors.Is(err, oncelog.ErrInvalidOptions) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

var earlierRelease = flag.String("oauth.old", "", "the command of the last release, for TestOAuth_EarlierLeader")

// TestOAuth_EarlierLeader: a leader of the last release knows no tokens, and applies its ACLs to the subject of a
// request that a follower forwards. "make cluster-upgrade" runs the test.
func TestOAuth_EarlierLeader(t *testing.T) {
	if *earlierRelease == "" {
		t.Skip("it needs -oauth.old")
	}
	k := newTokenBed(t)
	k.cluster = emptyBed(t, k.options)
	nodes, dir := k.cluster, t.TempDir()
	properties := filepath.Join(dir, "server.properties")
	if err := os.WriteFile(properties, []byte("authorizer.class.name=StandardAuthorizer\nsuper.users=User:admin\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	nodes.ports[3].Close()
	old := serveproc.Command(*earlierRelease, "--data", filepath.Join(dir, "data"), "--config", properties,
		"--listen", "SASL_PLAINTEXT://127.0.0.1:0", "--node", "3", "--cluster", fmt.Sprintf("1=%s,2=%s,3=%s", nodes.peers[1], nodes.peers[2], nodes.peers[3]))
	serveproc.StartForTest(t, old)
	nodes.start(1)
	nodes.start(2)
	follower := nodes.running[1]
	until(t, "the earlier release leads", func() bool {
		_ = follower.Node().Transfer(t.Context(), 3) // it fails until the node is in sync
		return follower.Node().Status().Leader == 3 && follower.Health() == nil
	})
	k.checkSubjectDecides(t, follower)
	if leader := follower.Node().Status().Leader; leader != 3 {
		t.Errorf("node %d has taken the lead meanwhile", leader)
	}
}

// tokenBed is one broker or a cluster that accepts the tokens of a provider on loopback, and the password "apples"
// of alice. ACLs apply, and admin is a super user.
type tokenBed struct {
	t        *testing.T
	provider *openid.Provider
	options  Options
	single   *Broker
	cluster  *bed // nil with one broker

	mu     sync.Mutex
	log    bytes.Buffer // of all nodes, at the level debug
	tokens []string     // that were presented
}

func (k *tokenBed) Write(b []byte) (int, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.log.Write(b)
}

func (k *tokenBed) logged() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.log.String()
}

// newTokenBed returns a bed that does not run yet. At the end of the test, its log must have no part of a token.
func newTokenBed(t *testing.T) *tokenBed {
	k := &tokenBed{t: t, provider: openid.New("ES256")}
	t.Cleanup(k.provider.Listen())
	k.options = Options{
		Listeners: []Listener{{SASL: []string{MechanismOAuthBearer, MechanismPlain, MechanismSCRAM256, MechanismSCRAM512},
			OAuth: &OAuthOptions{KeysURL: k.provider.URL + openid.KeysPath, Issuer: openid.Issuer, Audiences: []string{openid.Audience}}}},
		Users:  map[string]string{"alice": "apples"},
		Access: AccessOptions{Enforce: true, SuperUsers: []string{"User:admin"}},
		Store:  oncelog.Options{Logger: slog.New(slog.NewTextHandler(k, &slog.HandlerOptions{Level: slog.LevelDebug}))},
	}
	t.Cleanup(func() {
		log := k.logged()
		for _, token := range k.tokens {
			for part := range strings.SplitSeq(token, ".") {
				if len(part) >= 16 && strings.Contains(log, part[:16]) {
					t.Fatalf("the log has the part %s of a token:\n%s", part, log)
				}
			}
		}
	})
	return k
}

// withTokenBeds runs a test with one and with three nodes. prepare may change the options, and may be nil.
func withTokenBeds(t *testing.T, prepare func(*Listener), test func(*testing.T, *tokenBed)) {
	t.Parallel() // the tests wait
	var both sync.WaitGroup
	for _, nodes := range []int{1, 3} {
		both.Go(func() {
			t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
				k := newTokenBed(t)
				if prepare != nil {
					prepare(&k.options.Listeners[0])
				}
				if nodes == 1 {
					k.options.Store.FS = oncelog.NewMemFS()
					k.single = withOrders(t, k.options, 2)
				} else {
					k.cluster = newBed(t, k.options)
				}
				test(t, k)
			})
		})
	}
	both.Wait()
}

// node returns the only broker, or a follower.
func (k *tokenBed) node() *Broker {
	if k.cluster == nil {
		return k.single
	}
	return k.cluster.running[k.cluster.follower(k.cluster.inSync())]
}

// onEach runs a check for all nodes at the same time, each in a subtest.
func (k *tokenBed) onEach(name string, check func(*testing.T, *Broker)) {
	nodes := map[int32]*Broker{1: k.single}
	if k.cluster != nil {
		k.cluster.inSync()
		nodes = k.cluster.running
	}
	var all sync.WaitGroup
	for id, b := range nodes {
		all.Go(func() { k.t.Run(fmt.Sprint(name, "/node=", id), func(t *testing.T) { check(t, b) }) })
	}
	all.Wait()
}

// restart stops all nodes, and starts them again.
func (k *tokenBed) restart() {
	if k.cluster == nil {
		if err := k.single.Close(k.t.Context()); err != nil {
			k.t.Fatal(err)
		}
		k.single = limited(k.t, k.options)
		return
	}
	for id := range k.cluster.peers {
		k.cluster.kill(id)
	}
	for id := range k.cluster.peers {
		k.cluster.start(id)
	}
}

// bearer returns the first message of a client with a token.
func (k *tokenBed) bearer(token string) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tokens = append(k.tokens, token)
	return "n,,\x01auth=Bearer " + token + "\x01\x01"
}

func saslMessage(message string) *kmsg.SASLAuthenticateRequest {
	return &kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte(message)}
}

// chooseMechanism sends a handshake.
func (p *pipeline) chooseMechanism(name string) {
	p.t.Helper()
	if resp := roundTrip[*kmsg.SASLHandshakeResponse](p, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: name}); resp.ErrorCode != 0 {
		p.t.Fatalf("the handshake has the code %d", resp.ErrorCode)
	}
}

// beginLogin sends a handshake and the first message, and returns the answer to that.
func (p *pipeline) beginLogin(mechanism, message string) *kmsg.SASLAuthenticateResponse {
	p.t.Helper()
	p.chooseMechanism(mechanism)
	return roundTrip[*kmsg.SASLAuthenticateResponse](p, saslMessage(message))
}

// mustBeClosed requires that a request gets no response.
func (p *pipeline) mustBeClosed(when string, req kmsg.Request) {
	p.t.Helper()
	_, _ = p.Write(framed(req)) // the connection may be closed already
	if resp, err := p.receive(req); err == nil || strings.Contains(err.Error(), "timeout") {
		p.t.Errorf("%s: %+v, %v, want a closed connection", when, resp, err)
	}
}

// accepted returns a connection that has authenticated with a token.
func (k *tokenBed) accepted(t *testing.T, b *Broker, token string) *pipeline {
	t.Helper()
	p := newPipeline(t, b)
	if resp := p.beginLogin(MechanismOAuthBearer, k.bearer(token)); resp.ErrorCode != 0 || len(resp.SASLAuthBytes) > 0 {
		t.Fatalf("a valid token gets the code %d and %s", resp.ErrorCode, resp.SASLAuthBytes)
	}
	return p
}

// refused requires the error exchange of RFC 7628 for a token, with Kafka's texts.
func (k *tokenBed) refused(t *testing.T, b *Broker, what, token string) {
	t.Helper()
	const failure = `{"status":"invalid_token"}`
	p := newPipeline(t, b)
	if resp := p.beginLogin(MechanismOAuthBearer, k.bearer(token)); resp.ErrorCode != 0 || string(resp.SASLAuthBytes) != failure || resp.SessionLifetimeMillis != 0 {
		t.Fatalf("%s: the first answer is %+v", what, resp)
	}
	resp := roundTrip[*kmsg.SASLAuthenticateResponse](p, saslMessage("\x01"))
	if resp.ErrorCode != errorcode.SASLAuthenticationFailed || resp.ErrorMessage == nil || *resp.ErrorMessage != failure {
		t.Errorf("%s: the second answer is %+v", what, resp)
	}
	p.mustBeClosed(what, kmsg.NewPtrApiVersionsRequest())
}

// clientOf returns a client of franz-go that gets a new token for each authentication.
func (k *tokenBed) clientOf(subject string, o ...kgo.Opt) *kgo.Client {
	return client(k.t, k.node(), append(o, kgo.SASL(oauth.Oauth(func(context.Context) (oauth.Auth, error) {
		token := k.provider.Token(subject, nil)
		k.bearer(token)
		return oauth.Auth{Token: token, Zid: subject, Extensions: map[string]string{"traceId": "7"}}, nil
	})))...)
}

// settledAt sends a request again while a cluster answers with a code that passes.
func settledAt[R kmsg.Response](p *pipeline, req kmsg.Request) (resp R) {
	p.t.Helper()
	until(p.t, "the node answers", func() bool {
		resp = roundTrip[R](p, req)
		for _, code := range passing {
			if hasCode(resp, code) {
				return false
			}
		}
		return true
	})
	return resp
}

// checkSubjectDecides requires that the ACLs of a token's subject decide about requests that a follower forwards.
func (k *tokenBed) checkSubjectDecides(t *testing.T, b *Broker) {
	t.Helper()
	const subject = "CN=Müller,O=Example"
	acl := kmsg.CreateACLsRequestCreation{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "bills", ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed,
		Principal: "User:" + subject, Host: "*", Operation: kmsg.ACLOperationCreate, PermissionType: kmsg.ACLPermissionTypeAllow}
	for _, c := range []struct {
		subject string
		want    int16
	}{{subject, kerr.ClusterAuthorizationFailed.Code}, {"admin", 0}} {
		p := k.accepted(t, b, k.provider.Token(c.subject, nil))
		resp := settledAt[*kmsg.CreateACLsResponse](p, &kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{acl}})
		if code := resp.Results[0].ErrorCode; code != c.want {
			t.Errorf("%s creates an ACL: code %d, want %d", c.subject, code, c.want)
		}
	}
	for _, c := range []struct {
		subject, topic string
		want           int16
	}{{subject, "bills.eu", 0}, {subject, "wages", kerr.TopicAuthorizationFailed.Code}, {"bob", "bills.us", kerr.TopicAuthorizationFailed.Code}} {
		p := k.accepted(t, b, k.provider.Token(c.subject, nil))
		resp := settledAt[*kmsg.CreateTopicsResponse](p, &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 30_000,
			Topics: []kmsg.CreateTopicsRequestTopic{{Topic: c.topic, NumPartitions: 1, ReplicationFactor: -1}}})
		if code := resp.Topics[0].ErrorCode; code != c.want {
			t.Errorf("%s creates %s: code %d, want %d", c.subject, c.topic, code, c.want)
		}
	}
}
