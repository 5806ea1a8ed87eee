package serve

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
)

// stores returns the properties for a key store and a trust store that keytool or openssl made.
func stores(key, trust string) string {
	const dir = "../keystore/testdata/"
	return "ssl.keystore.location=" + dir + key + "\nssl.truststore.location=" + dir + trust +
		"\nssl.keystore.password=store-secret\nssl.key.password=key-secret\nssl.truststore.password=store-secret\n"
}

// TestTLS_Stores: broker and client read Java's stores, and the rules decide who the client is.
func TestTLS_Stores(t *testing.T) {
	const suite = "\nssl.cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"
	const short = "ssl.principal.mapping.rules=RULE:^CN=(.*?),OU=Services,.*$/$1/L"
	for _, c := range []struct {
		broker, client string
		works          bool
	}{
		{stores("keytool.jks", "trust.jks") + short, stores("keytool.p12", "trust.p12"), true},
		{stores("openssl.p12", "trust.p12") + short + suite, stores("pkcs8.pem", "trust.jks"), true},
		{stores("pkcs8.pem", "ca.pem"), stores("keytool.jks", "ca.pem"), false},
		{stores("pkcs8.pem", "ca.pem") + "ssl.principal.mapping.rules=RULE:^CN=other$/billing/", stores("keytool.jks", "ca.pem"), false},
		{stores("keytool.p12", "ca.pem") + short + suite, stores("keytool.jks", "ca.pem") + "ssl.cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", false},
	} {
		s, err := configured(t, "log.dir=/a\nlisteners=SSL://127.0.0.1:0\nssl.client.auth=required\nsuper.users=User:billing\n"+
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n"+c.broker, nil)
		mustSucceed(t, err)
		b, err := broker.Start("", s.options)
		mustSucceed(t, err)
		create := client.NewTopicCommand()
		create.SetArgs([]string{"create", "orders", "--server", b.Addr(), "--client-config", writeFile(t, "security.protocol=SSL\n"+c.client)})
		create.SetOut(io.Discard)
		create.SetErr(io.Discard)
		err = create.Execute()
		if _, absent := b.Store().Topic("orders"); (absent == nil) != c.works || (err == nil) != c.works {
			t.Errorf("%s\n%s\ngives %v", c.broker, c.client, err)
		}
		mustSucceed(t, b.Close(context.Background()))
	}
}

func TestTLS_CipherSuites(t *testing.T) {
	const older, newer = "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,", "TLS_AES_128_GCM_SHA256,TLS_AES_256_GCM_SHA384,TLS_CHACHA20_POLY1305_SHA256,"
	for list, want := range map[string]string{ // versions, suites of TLS 1.2, warnings
		older:                            "303 303 [c030] 0",
		older + newer:                    "303 0 [c030] 0",
		newer:                            "304 0 [] 0",
		older + "TLS_AES_256_GCM_SHA384": "303 303 [c030] 1",
		older + "TLS_DHE_RSA_WITH_AES_256_GCM_SHA384": "303 303 [c030] 1",
		"TLS_AES_256_GCM_SHA384":                      "add TLS_AES_128_GCM_SHA256",
		"TLS_RSA_WITH_RC4_128_SHA":                    "not safe",
		older + "AES256-SHA":                          "want the name of a suite",
		newer + "\nssl.enabled.protocols=TLSv1.2":     "no suite of TLS 1.2",
		older + "\nssl.enabled.protocols=TLSv1.3":     "leaves no suite",
	} {
		s, err := configured(t, "log.dir=/a\nlisteners=SSL://:1\n"+stores("keytool.jks", "ca.pem")+"ssl.cipher.suites="+list, nil)
		got := fmt.Sprint(err)
		if err == nil {
			c := s.options.Listeners[0].TLS
			got = fmt.Sprintf("%x %x %x %d", c.MinVersion, c.MaxVersion, c.CipherSuites, len(s.warnings))
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", list, got, want)
		}
	}
}

// TestTLS_PrincipalRules begins with the examples of Kafka's manual.
func TestTLS_PrincipalRules(t *testing.T) {
	const manual = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L,RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U,DEFAULT"
	for _, c := range []struct{ rules, subject, want string }{
		{manual, "CN=serviceuser,OU=ServiceUsers,O=Unknown,L=Unknown,ST=Unknown,C=Unknown", "serviceuser"},
		{manual, "CN=adminUser,OU=Admin,O=Unknown,L=Unknown,ST=Unknown,C=Unknown", "adminuser@admin"},
		{manual, "OU=a,CN=duke", "DUKE"},
		{manual, "OU=a", "OU=a"},
		{`RULE:CN=(a)/$1/`, "CN=a,O=b", "!none of"},
		{`RULE:CN=(\w{1,3})\/(?<b>.*)/$1_x$12\/${b}\$$7/`, "CN=a/b", "a_xa2/b$$7"},
		{`RULE:^CN=(.*)$/$1`, "", "!number 1"},
		{`DEFAULT,RULE:(?!a).*/x/`, "", "!number 2"},
		{`RULE:.*/$x/`, "", "!names no group"},
	} {
		s, err := configured(t, "log.dir=/a\nlisteners=SSL://:1\n"+stores("keytool.jks", "ca.pem"), []string{"KAFKA_SSL_PRINCIPAL_MAPPING_RULES=" + c.rules})
		var got string
		if err == nil {
			got, err = s.options.Listeners[0].UserOf(c.subject)
		}
		if want, refused := strings.CutPrefix(c.want, "!"); refused && !strings.Contains(fmt.Sprint(err), want) || !refused && got != want {
			t.Errorf("%s for %s: %q, %v, want %q", c.rules, c.subject, got, err, c.want)
		}
	}
}
