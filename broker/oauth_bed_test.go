package broker

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/test/openid"
)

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
