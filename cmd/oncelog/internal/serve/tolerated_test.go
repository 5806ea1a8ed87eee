package serve

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// TestSettings_Zeros: 0 stands for the default, except where it admits no client in Kafka.
func TestSettings_Zeros(t *testing.T) {
	want, err := configured(t, "log.dir=/a", nil)
	mustSucceed(t, err)
	for name := range strings.FieldsSeq(`num.partitions oncelog.virtual.brokers socket.request.max.bytes queued.max.request.bytes
		connections.max.idle.ms group.max.size group.max.session.timeout.ms group.consumer.session.timeout.ms
		group.consumer.heartbeat.interval.ms log.retention.check.interval.ms offsets.retention.minutes producer.id.expiration.ms
		transaction.max.timeout.ms transactional.id.expiration.ms`) {
		if s, err := configured(t, "log.dir=/a\n"+name+"=0", nil); err != nil || !reflect.DeepEqual(s.options, want.options) || len(s.warnings) != 1 {
			t.Errorf("%s: %+v, %v", name, s, err)
		}
	}
	for _, name := range []string{"max.connections", "max.connections.per.ip"} {
		if _, err := configured(t, "log.dir=/a\n"+name+"=0", nil); err == nil {
			t.Errorf("%s=0 is accepted", name)
		}
	}
}

// TestSettings_Tolerated: configurations that Kafka refuses or reads differently start, if they
// open nothing.
func TestSettings_Tolerated(t *testing.T) {
	const sasl, own = "listeners=SASL_PLAINTEXT://:1\n", "KAFKA_LISTENER_NAME_SASL__PLAINTEXT_PLAIN_SASL_JAAS_CONFIG=" + module
	const scram = sasl + "sasl.enabled.mechanisms=SCRAM-SHA-512\nsasl.jaas.config=" + module + "user_a=x;\n"
	for _, c := range []struct {
		file, variables string // "|" separates variables
		want, said      string // listeners and the users of all; a part of the warnings or the error
	}{
		{sasl, own + `user_a="x"`, ":1 SASL map[a:x] map[]", "check that it is complete"},
		{sasl, own + `user_a="x\\y";`, `:1 SASL map[a:x\y] map[]`, "backslash"},
		{sasl, own + `user_a="x\"y";`, `:1 SASL map[a:x"y] map[]`, "for Kafka it is wrong"},
		{sasl, own + `user_a=\"x\";`, ":1 SASL map[a:x] map[]", ""},
		{sasl, own + `\ user_a="x" \ user_b="y";`, ":1 SASL map[a:x b:y] map[]", ""},
		{sasl, `KAFKA_ONCELOG_USER_A=x\ty\u`, `:1 SASL map[a:x\ty\u]`, ""},
		{sasl + "sasl.jaas.config=" + module + "user_a=x;", "", ":1 SASL map[a:x]", ""},
		{scram, "", ":1 [SCRAM-SHA-512] map[a:x]", ""},
		{scram + "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=" + scramModule + " required;", "", ":1 [SCRAM-SHA-512] map[]", ""},
		{sasl + "sasl.jaas.config=" + module + "user_a=x;", own + "user_b=y;", ":1 SASL map[b:y] map[]", ""},
		{sasl, "KAFKA_CLIENT_USERS=a,b|KAFKA_CLIENT_PASSWORDS=x,y", ":1 SASL map[a:x b:y]", ""},
		{sasl, "KAFKA_CLIENT_USERS=a,b|KAFKA_CLIENT_PASSWORDS=x", "", "1 passwords, and KAFKA_CLIENT_USERS has 2"},
		{"listeners=PLAINTEXT://:1\nadvertised.listeners=PLAINTEXT://a:1,HOST://b:2", "", ":1 as a:1 map[]", "HOST, and no listener"},
		{sasl, "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:2", ":1 as a:2 SASL map[]", "PLAINTEXT, and no listener"},
		{"", "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:2", "localhost:9092 as a:2 map[]", "listens on 9092"},
		{"metadata.log.dir=" + t.TempDir(), "", "localhost:9092 map[]", "__cluster_metadata-0 is missing"},
		{"queued.max.request.bytes=5000", "", "", "want at least socket.request.max.bytes"},
		{"log.segment.bytes=1", "", "", "possible: for topics, segment.bytes is"},
		{"authorizer.class.name=StandardAuthorizer\nsuper.users=User:a, User:b", "", "localhost:9092 map[]", "with ; between them"},
	} {
		s, err := configured(t, "log.dir=/a\n"+c.file, strings.Split(c.variables, "|"))
		got, said := fmt.Sprint(summary(s), " ", s.options.Users), strings.Join(s.warnings, "\n")
		if err != nil {
			got, said = "", err.Error()
		}
		if got != c.want || !strings.Contains(said, c.said) || (said == "") != (c.said == "") || s.options.Store.MetadataDir != "" {
			t.Errorf("%s\n%s\ngives %s, %q\nwant  %s, %q", c.file, c.variables, got, said, c.want, c.said)
		}
	}
}
