package serve

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/profilecmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/test/openid"
)

// startNodes starts one broker or a cluster in memory, and returns the address of the first node.
func startNodes(t *testing.T, o broker.Options, nodes int32) string {
	peers, ports := map[int32]string{}, map[int32]net.Listener{}
	for id := int32(1); id <= nodes && nodes > 1; id++ {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		mustSucceed(t, err)
		peers[id], ports[id] = l.Addr().String(), l
	}
	var all []*broker.Broker
	for id := int32(1); id <= nodes; id++ {
		if nodes > 1 {
			o.Cluster = &cluster.Options{Node: id, Peers: peers, Listener: ports[id]}
		}
		b, err := broker.Start("", o)
		mustSucceed(t, err)
		t.Cleanup(func() { _ = b.Close(t.Context()) }) // the context has ended, so it does not wait
		all = append(all, b)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, b := range all {
		for b.Health() != nil {
			mustSucceed(t, ctx.Err())
			time.Sleep(10 * time.Millisecond)
		}
	}
	return all[0].Addr()
}

// TestClient_OAuth: commands authenticate with each source of tokens to brokers with a configuration of Kafka, and
// print no secret.
func TestClient_OAuth(t *testing.T) {
	p := openid.New("ES256")
	t.Cleanup(p.Listen())
	secureURL, certificate := secureProvider(t, p)
	s, err := configured(t, "log.dir=/a\n"+kafkaTokenProperties(p.URL), nil)
	mustSucceed(t, err)
	admin, expired := p.Token("admin", nil), p.Token("admin", openid.Claims{"exp": 1})
	run := func(t *testing.T, cmd *cobra.Command, want string, args ...string) {
		t.Helper()
		var out bytes.Buffer
		cmd.SilenceUsage = true
		cmd.SetArgs(args)
		cmd.SetIn(strings.NewReader(openid.Secret + "\n"))
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		err := cmd.Execute()
		want, fails := strings.CutPrefix(want, "!")
		got := fmt.Sprint(out.String(), err)
		if (err != nil) != fails || !strings.Contains(got, want) || strings.Contains(got, "ignored") {
			t.Errorf("%s gives %s\nwant %q", args, got, want)
		}
		for _, secret := range []string{"sesame", "hunter2", admin[len(admin)-20:], expired[len(expired)-20:]} {
			if strings.Contains(got, secret) {
				t.Errorf("%s prints a secret: %s", args, got)
			}
		}
	}
	const jaas, id = "\nsasl.jaas.config=" + settings.OAuthModule + " required ", "\n" + settings.ClientIDProperty + "=admin"
	endpoint := settings.TokenURLProperty + "=" + p.URL + openid.TokenPath
	secureEndpoint := settings.TokenURLProperty + "=" + secureURL + openid.TokenPath
	const secret = "\n" + settings.ClientSecretProperty + "=" + openid.Secret
	for _, nodes := range []int32{1, 3} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			server := startNodes(t, s.options, nodes)
			t.Setenv(settings.ProfileDirVariable, t.TempDir())
			for i, c := range []struct{ properties, token, secret, want string }{
				{"", admin + "\n", "", "created"},
				{settings.TokenURLProperty + "=file:" + writeFile(t, admin+"\r\n"), expired, "", "created"},
				{endpoint + id + secret, expired, "hunter2", "created"},
				{endpoint + id, "", openid.Secret, "created"},
				{secureEndpoint + jaas + `clientId="admin" clientSecret="open-sesame" extension_cluster="a" ssl.truststore.location="` + certificate + `";` +
					"\nsasl.login.callback.handler.class=" + settings.OAuthPackage + "OAuthBearerLoginCallbackHandler", "", "", "created"},
				{secureEndpoint + "\nsasl.oauthbearer.method=oidc\nsasl.oauthbearer.client.id=admin\nsasl.oauthbearer.client.secret=open-sesame" +
					"\nsasl.oauthbearer.extensions=a=1,b=2\nhttps.ca.location=" + certificate, "", "", "created"},

				{"", p.Token("bob", nil), "", "!the user may not do this"},
				{"", expired, "", "!invalid_token"},
				{"", "", "", "!set the variable ONCELOG_TOKEN"},
				{"", "Bearer " + admin, "", "!ONCELOG_TOKEN has no token"},
				{settings.TokenURLProperty + "=file:/absent", admin, "", "!read the token: open /absent"},
				{endpoint + id, "", "hunter2", "!HTTP status 401, invalid_client"},
				{endpoint + "/absent?key=hunter2" + id + secret, "", "", "!HTTP status 404"},
				{endpoint + id, admin, "", "!set the variable ONCELOG_CLIENT_SECRET"},
				{endpoint + secret, "", "", "!the client id is missing"},
				{id + secret, admin, "", "!token.endpoint.url is missing"},
				{secureEndpoint + "?key=hunter2" + id + secret, "", "", "!certificate"},
				{"sasl.oauthbearer.jwt.retriever.class=" + settings.OAuthPackage + "JwtBearerJwtRetriever", admin, "", "!get the token in another way"},
				{"sasl.oauthbearer.extensions=auth=hunter2", admin, "", "!extension is wrong"},
			} {
				t.Setenv(settings.TokenVariable, c.token)
				t.Setenv(settings.ClientSecretVariable, c.secret)
				file := writeFile(t, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n"+c.properties)
				run(t, client.NewTopicCommand(), c.want, "create", fmt.Sprint("row-", i), "--server", server, "--client-config", file)
			}

			t.Setenv(settings.TokenVariable, "")
			t.Chdir(t.TempDir())
			save := func(want, name string, flags ...string) {
				t.Helper()
				run(t, profilecmd.NewCommand(), want, append([]string{"save", name, "--server", server}, flags...)...)
			}
			save("a token but no TLS", "variable", "--mechanism", "oauthbearer")
			save("saved", "file", "--token-file", "my token")
			save("saved", "relative", "--client-config", writeFile(t, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n"+settings.TokenURLProperty+"=file:my%20token"))
			save("saved", "grant", "--token-url", p.URL+openid.TokenPath, "--client-id", "admin", "--client-secret-file", "-", "--scope", "read write")
			save("!token-file", "both", "--token-file", "a", "--token-url", p.URL)
			save("!takes a password", "both", "--token-file", "a", "--mechanism", "PLAIN")
			mustSucceed(t, os.WriteFile("my token", []byte(admin), 0o600))
			t.Chdir(filepath.Dir(certificate))
			run(t, profilecmd.NewCommand(), p.URL+openid.TokenPath, "show", "grant")
			before := p.TokenRequests.Load()
			for _, name := range []string{"file", "relative", "grant"} {
				run(t, client.NewTopicCommand(), "created", "create", name, "--profile", name)
			}
			if n, scope := p.TokenRequests.Load()-before, p.Scope.Load(); n != 1 || scope != "read write" {
				t.Errorf("the provider got %d requests, the last for the scope %q", n, scope)
			}
			t.Setenv(settings.TokenVariable, admin)
			run(t, client.NewTopicCommand(), "created", "create", "variable", "--profile", "variable")
		})
	}
}
