package serve

import (
	"crypto/tls"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
)

const module = plainModule + " required "

func writeFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	mustSucceed(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// summary returns the listeners of a run, each with what it has.
func summary(s *serving) string {
	var list []string
	for _, l := range s.options.Listeners {
		text := l.Address
		for _, part := range []struct {
			has  bool
			text any
		}{{l.Advertise != "", "as " + l.Advertise}, {l.TLS != nil, "TLS"}, {l.TLS != nil && l.TLS.ClientAuth == tls.RequireAndVerifyClientCert, "certificate"},
			{len(l.SASL) == 3, "SASL"}, {len(l.SASL)%3 > 0, l.SASL}, {l.Users != nil, l.Users}, {l.LoginMax > 0, l.LoginMax}, {l.ConnectionsMax > 0, l.ConnectionsMax}} {
			if part.has {
				text += fmt.Sprint(" ", part.text)
			}
		}
		list = append(list, text)
	}
	return strings.Join(list, "; ")
}

// TestSettings_Listeners: each listener has the protection and the users that it has in Kafka, or the
// start is refused.
func TestSettings_Listeners(t *testing.T) {
	pem := string(clitest.PEMFile(t, 1))
	keys := fmt.Sprintf("ssl.keystore.type=PEM\nssl.truststore.type=pem\nssl.keystore.location=%s\nssl.truststore.location=%[1]s\n", writeFile(t, pem))
	jaas := "KAFKA_OPTS=-Xmx1g -Djava.security.auth.login.config=" + writeFile(t, "KafkaServer {\n"+module+"\nuser_all=\"a\"; // comment\n};\nin.KafkaServer { "+module+"user_in=b; };")
	const two = "listeners=IN://:1,OUT://:2\nlistener.security.protocol.map=IN:SASL_PLAINTEXT,OUT:SASL_PLAINTEXT\n"
	for _, c := range []struct {
		file, variables, flags string // "|" separates variables
		want                   string // the summary, or "!" and a part of the error
	}{
		{"", "", "", "localhost:9092"},
		{"listeners= inside :// :1\nlistener.security.protocol.map=INSIDE : sasl_plaintext\nsasl.enabled.mechanisms=plain , ", "", "", ":1 [PLAIN]"},
		{two + "listener.name.in.plain.sasl.jaas.config=" + module + "user_a='1';", "", "", ":1 SASL map[a:1]; :2 SASL"},
		{two + "listener.name.in.plain.sasl.jaas.config=" + module + "user_a=x;\nsasl.enabled.mechanisms=SCRAM-SHA-256", "", "", ":1 [SCRAM-SHA-256]; :2 [SCRAM-SHA-256]"},
		{two + "listener.name.out.sasl.enabled.mechanisms=PLAIN\nlistener.name.out.max.connections=7", "", "", ":1 SASL; :2 [PLAIN] 7"},
		{two + "connections.max.reauth.ms=9000\nlistener.name.in.scram-sha-256.connections.max.reauth.ms=1000", "", "", ":1 SASL 1s; :2 SASL 9s"},
		{two, jaas, "", ":1 SASL map[in:b]; :2 SASL map[all:a]"},
		{two + "listener.name.in.plain.sasl.jaas.config=" + module + ";", jaas, "", ":1 SASL map[]; :2 SASL map[all:a]"},
		{two, "KAFKA_OPTS=-Djava.security.auth.login.config=/absent", "", "!KAFKA_OPTS: java.security.auth.login.config cannot be used"},
		{two + "listener.name.in.plain.sasl.jaas.config=com.example.Ldap required;", "", "", "!login module that is not supported"},
		{two + "listener.name.in.plain.sasl.server.callback.handler.class=com.example.Ldap", "", "", "!callback.handler.class is not supported"},
		{two + "listener.name.in.plain.sasl.jaas.config=" + module + `user_a="${PASSWORD}";`, "", "", "!nothing has replaced"},
		{two + "sasl.enabled.mechanisms=GSSAPI,PLAIN", "", "", `!has "GSSAPI"`},
		{"", "KAFKA_LISTENERS=SASL_PLAINTEXT://:1|KAFKA_LISTENER_NAME_SASL__PLAINTEXT_PLAIN_SASL_JAAS_CONFIG=" + module + "\\\n user_a=x;", "", ":1 SASL map[a:x]"},
		{"", "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:1|KAFKA_LISTENER_NAME_SASL_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG=" + module + "user_a=x;", "", ":1 SASL map[a:x]"},
		{"listeners=SASL_PLAINTEXT://:1", "KAFKA_LISTENERS=", "", ":1 SASL"},
		{keys + "listeners=SSL://:1\nssl.client.auth=required", "KAFKA_SSL_CLIENT_AUTH=", "", "!would remove the value"},
		{"KAFKA_LISTENERS=SASL_PLAINTEXT://:1", "", "", "!:2: this line is not"},
		{"Listeners=SASL_PLAINTEXT://:1", "", "", "!:2: Listeners is not"},
		{"\u00a0listeners=SASL_PLAINTEXT://:1", "", "", "!:2: this line is not"},
		{"listeners=", "", "", "!no listener"},
		{"listeners=A_B://:1,A-B://:2\nlistener.security.protocol.map=A_B:PLAINTEXT,A-B:PLAINTEXT", "", "", "!each name once"},

		{"", "KAFKA_ADVERTISED_LISTENERS=SASL_PLAINTEXT://log1:1", "--default-listen :9092", ":1 as log1:1 SASL"},
		{"", "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://log1:1", "--default-listen :9092", ":9092 as log1:1"},
		{"listeners=PLAINTEXT://:1\nadvertised.listeners=SSL://log1:1", "", "", "!a name that listeners has too"},
		{two, "KAFKA_ADVERTISED_LISTENERS=OUT://log1:9", "", ":1 SASL; :2 as log1:9 SASL"},

		{"listeners=SASL_PLAINTEXT://:1", "", "--listen :2", "!--listen :2 would replace the listener SASL_PLAINTEXT"},
		{"", "KAFKA_ADVERTISED_LISTENERS=SASL_PLAINTEXT://log1:1", "--listen :2", "!would replace"},
		{"listeners=SASL_PLAINTEXT://:1", "", "--listen :2 --listen SASL_PLAINTEXT://:3", "!would replace"},
		{"listeners=PLAINTEXT://localhost:1,SASL_PLAINTEXT://:2", "", "--listen :2", "!would replace"},
		{keys + "listeners=SASL_SSL://:1", "", "--listen SASL_PLAINTEXT://:2", "!would replace"},
		{"listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2", "", "--listen :3 --listen SASL_PLAINTEXT://:4", ":3; :4 SASL"},
		{"listeners=PLAINTEXT://:1", "", "--listen SASL_PLAINTEXT://:2", ":2 SASL"},

		{keys + "listeners=SSL://:1\nssl.client.auth=REQUIRED", "", "", ":1 TLS certificate"},
		{keys + "listeners=SSL://:1,SASL_SSL://:2\nlistener.name.ssl.ssl.client.auth=required", "", "", ":1 TLS certificate; :2 TLS SASL"},
		{keys + "listeners=SSL://:1,SASL_SSL://:2\nssl.client.auth=required", "", "", ":1 TLS certificate; :2 TLS certificate SASL"},
		{keys + "listeners=SSL://:1\nssl.enabled.protocols=TLSv1.1", "", "", "!want TLSv1.2 or TLSv1.3"},
		{keys + "listeners=SSL://:1\nssl.principal.mapping.rules=DEFAULT", "", "", ":1 TLS"},
		{keys + "listeners=SSL://:1\nssl.principal.mapping.rules=RULE:^CN=(.*)$", "", "", "!mapping.rules has a wrong rule"},
		{keys + "listeners=SSL://:1", "KAFKA_OPTS=-Dcom.sun.net.ssl.checkRevocation=true", "", "!checkRevocation is not supported"},
		{"listeners=SSL://:1\nssl.keystore.type=PEM", "KAFKA_SSL_KEYSTORE_FILENAME=absent.pem|KAFKA_SSL_KEY_CREDENTIALS=x", "", "!/etc/kafka/secrets/absent.pem"},
		{"listeners=SSL://:1\nssl.keystore.key=" + strings.ReplaceAll(pem, "\n", "\\\n") + "\n", "KAFKA_SSL_KEYSTORE_CERTIFICATE_CHAIN=" + strings.ReplaceAll(pem, "\n", `\n`), "", ":1 TLS"},
	} {
		s, err := configured(t, "log.dir=/a\n"+c.file, strings.Split(c.variables, "|"), strings.Fields(c.flags)...)
		if want, refused := strings.CutPrefix(c.want, "!"); refused && !strings.Contains(fmt.Sprint(err), want) || !refused && (err != nil || summary(s) != want) {
			t.Errorf("%s\n%s\n%s\ngives %s, %v\nwant  %s", c.file, c.variables, c.flags, summary(s), err, c.want)
		}
	}
}

// TestSettings_Limits: -1 and 0 mean what they mean in Kafka.
func TestSettings_Limits(t *testing.T) {
	s, err := configured(t, "log.dir=/a\nqueued.max.request.bytes=-1\nconnections.max.idle.ms=-1\nlog.retention.hours=-1\n"+
		"max.connections.per.ip=0\nmax.connections.per.ip.overrides=127.0.0.1:100, [::1] : 5", nil)
	mustSucceed(t, err)
	want := map[netip.Prefix]int{}
	for network, most := range map[string]int{"0.0.0.0/0": 0, "::/0": 0, "127.0.0.1/32": 100, "::1/128": 5} {
		want[netip.MustParsePrefix(network)] = most
	}
	if o := s.options; !reflect.DeepEqual(o.ConnectionsOfHosts, want) || o.MemoryMax < 1<<40 || o.IdleMax < 100*365*24*time.Hour || o.Topics["retention.ms"] != "-1" {
		t.Errorf("%+v", o)
	}
}

// TestSettings_AllProblems: one start names every problem with its origin, and no secret.
func TestSettings_AllProblems(t *testing.T) {
	_, err := configured(t, `listeners=SASL_PLAINTEXT://:1,SSL://:x
num.partitions=0\
oncelog.user.a=hunter2
log.cleanup.policy=shred
listener.name.sasl_plaintext.plain.sasl.jaas.config=`+module+`user_b="hunter2" hunter2@;
ssl.hunter2!=x
create.topic.policy.class.name=com.example.Policy
authorizer.class.name=com.example.Authorizer
max.connections=${env:SECRET}
config.providers=env
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
oncelog.user.c=${vault:hunter2}
socket.request.max.bytes=4096`, []string{"SECRET=hunter2", "KAFKA_QUEUED_MAX_REQUEST_BYTES=2048", "KAFKA_MAX_CONNECTION_CREATION_RATE=10", "ONCELOG_USER_D="}, "--durability", "none")
	text := fmt.Sprint(err)
	for _, want := range []string{":1: listeners", ":2: num.partitions", ":4: log.cleanup.policy", ":5: listener.name", ":6: this line", ":7: create.topic", ":8: authorizer",
		":9: max.connections", ":12: oncelog.user.c", "KAFKA_QUEUED_MAX_REQUEST_BYTES: ", "KAFKA_MAX_CONNECTION_CREATION_RATE: ", "ONCELOG_USER_D: ", "--durability: ",
		"--data is missing", "ssl.keystore.location is missing", "has 15 problems"} {
		if !strings.Contains(text, want) {
			t.Errorf("the error lacks %q", want)
		}
	}
	if strings.Contains(text, "hunter2") || t.Failed() {
		t.Error(text)
	}
}

// TestSettings_Defaults: the defaults of an image give way to the configuration, but do not hide data.
func TestSettings_Defaults(t *testing.T) {
	data := t.TempDir()
	flags := []string{"--default-data", data, "--default-admin", ":1", "--default-config", writeFile(t, "listeners=SASL_PLAINTEXT://:2")}
	s, err := configured(t, "", []string{"KAFKA_LOG_DIR=/absent", "ONCELOG_ADMIN_ADDRESS=localhost:3"}, flags...)
	if err != nil || s.dir != "/absent" || s.admin != "localhost:3" || summary(s) != ":2 SASL" {
		t.Errorf("%+v, %v", s, err)
	}
	mustSucceed(t, os.WriteFile(filepath.Join(data, "oncelog.manifest"), nil, 0o600))
	if s, err := configured(t, "", []string{"KAFKA_LOG_DIRS=/absent"}, flags...); err != nil || s.dir != data || len(s.warnings) != 1 {
		t.Errorf("%+v, %v", s, err)
	}
	if _, err := configured(t, "", []string{"KAFKA_LOG_DIRS=" + filepath.Dir(writeFile(t, ""))}, flags...); !strings.Contains(fmt.Sprint(err), "the data is in "+data) {
		t.Error(err)
	}
}
