package serve

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
)

// configured returns what the command would run with these arguments.
func configured(t *testing.T, file string, environment []string, args ...string) (*serving, error) {
	t.Helper()
	path := ""
	if file != "" {
		path = filepath.Join(t.TempDir(), "server.properties")
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	line, flags := &commandLine{}, pflag.NewFlagSet("serve", pflag.ContinueOnError)
	line.addFlags(flags)
	if err := flags.Parse(append(args, "--config", path)); err != nil {
		t.Fatal(err)
	}
	return configure(line, flags, environment)
}

// kafkaProperties has the properties of config/server.properties in Kafka 4, and others that people set.
const kafkaProperties = `process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093,CLIENTS://0.0.0.0:29093
advertised.listeners=PLAINTEXT://localhost:9092,CLIENTS://log1.example:443
inter.broker.listener.name=PLAINTEXT
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CLIENTS:SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
listener.name.clients.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
  username="admin" password="x" \
  user_admin="a\\"b;c" user_alice=apples;
sasl.mechanism.inter.broker.protocol=PLAIN
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:CN=log1,O=Example
num.network.threads=3
log.dirs=/tmp/kafkaProperties-combined-logs
num.partitions=4
log.retention.hours=168
log.retention.ms=1000
log.segment.bytes=1073741824
transaction.max.timeout.ms=2147483646
`

func TestSettings_Kafka(t *testing.T) {
	s, err := configured(t, kafkaProperties, nil)
	if err != nil {
		t.Fatal(err)
	}
	o := s.options
	want := []broker.Listener{{Name: "plaintext", Address: ":9092", Advertise: "localhost:9092"},
		{Name: "clients", Address: "0.0.0.0:29093", Advertise: "log1.example:443", SASL: []string{"PLAIN", "SCRAM-SHA-512"}, Users: map[string]string{"admin": `a"b;c`, "alice": "apples"}}}
	if !reflect.DeepEqual(o.Listeners, want) {
		t.Errorf("listeners %+v", o.Listeners)
	}
	if len(o.Users) > 0 {
		t.Errorf("users of all listeners: %q", o.Users)
	}
	if want := (broker.AccessOptions{Enforce: true, SuperUsers: []string{"User:admin", "User:CN=log1,O=Example"}}); !reflect.DeepEqual(o.Access, want) {
		t.Errorf("access %+v", o.Access)
	}
	if s.dir != "/tmp/kafkaProperties-combined-logs" || o.Partitions != 4 || o.Topics["retention.ms"] != "1000" || o.Topics["segment.bytes"] != "1073741824" {
		t.Errorf("%q, %d partitions, topics with %q", s.dir, o.Partitions, o.Topics)
	}
	if want := 2147483646 * time.Millisecond; o.Store.Transactions.TimeoutMax != want {
		t.Errorf("transaction timeout %v, want %v", o.Store.Transactions.TimeoutMax, want)
	}
	if got := strings.Join(s.ignored, " "); !strings.Contains(got, "num.network.threads") || strings.Contains(got, "log.dirs") {
		t.Errorf("ignored: %s", got)
	}
}

// TestSettings_Order: flags come before the environment, and that before the file.
func TestSettings_Order(t *testing.T) {
	file, environment := "log.dirs=/file\nnum.partitions=2\nlisteners=PLAINTEXT://:1", []string{"KAFKA_NUM_PARTITIONS=3", "KAFKA_AUTO_CREATE_TOPICS_ENABLE=TRUE", "KAFKA_HEAP_OPTS=-Xmx1g", "ONCELOG_VIRTUAL_BROKERS=3"}
	s, err := configured(t, file, environment, "--data", "/a,b")
	if err != nil {
		t.Fatal(err)
	}
	if s.dir != "/a,b" || s.options.Partitions != 3 || !s.options.AutoCreateTopics || s.options.VirtualBrokers != 3 || s.options.Listeners[0].Address != ":1" {
		t.Errorf("%q, %+v", s.dir, s.options)
	}
	if s, err = configured(t, file, environment, "--partitions", "1", "--listen", ":2", "--listen", "[::1]:3", "--advertise", "log1.example"); err != nil {
		t.Fatal(err)
	}
	if want := []broker.Listener{{Name: "plaintext", Address: ":2", Advertise: "log1.example"}, {Name: "plaintext", Address: "[::1]:3", Advertise: "log1.example"}}; s.options.Partitions != 1 || !reflect.DeepEqual(s.options.Listeners, want) {
		t.Errorf("%+v", s.options)
	}
}

// TestSettings_Refused: nothing that protects is ignored, and errors name the property.
func TestSettings_Refused(t *testing.T) {
	for file, want := range map[string]string{
		"":                                  "--data",
		"log.dirs=/a,/b":                    "log.dirs",
		"log.dir=/a\nnum.partitions=x":      "num.partitions",
		"log.dir=/a\nssl.cipher.suite=x":    "ssl.cipher.suite ",
		"log.dir=/a\nsuper.user=User:admin": "super.user ",
		"log.dir=/a\noncelog.durabilty=os":  "oncelog.durabilty",
		"log.dir=/a\noncelog.durability=x":  "oncelog.durability",
		"log.dir=/a\nlisteners=SSL://:1":    "ssl.keystore.location",
		"log.dir=/a\nlisteners=X://:1":      "X",
		"log.dir=/a\nlisteners=SSL://:1\nssl.keystore.location=k.jks":                 "cannot be read",
		"log.dir=/a\nlisteners=PLAINTEXT://:1,PLAINTEXT://:2":                         "once",
		"log.dir=/a\nadvertised.listeners=PLAINTEXT://0.0.0.0:1":                      "clients can reach",
		"log.dir=/a\nlisteners=CONTROLLER://:1\ncontroller.listener.names=CONTROLLER": "no listener",
	} {
		if _, err := configured(t, file, nil); err == nil || !strings.Contains(err.Error()+" ", want) {
			t.Errorf("%q: %v, want %q in it", file, err, want)
		}
	}
}

// TestSettings_TLS: key and certificates come from a file, as Kafka has them in PEM.
func TestSettings_TLS(t *testing.T) {
	store := filepath.Join(t.TempDir(), "store.pem")
	text := clitest.PEMFile(t, 1)
	if err := os.WriteFile(store, text, 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := configured(t, "log.dir=/a\nlisteners=SASL_SSL://:1,PLAINTEXT://:2\nssl.keystore.type=PEM\nssl.truststore.type=PEM\nssl.client.auth=required\nlistener.name.sasl_ssl.ssl.keystore.location="+store+"\nssl.truststore.location="+store, nil)
	if err != nil {
		t.Fatal(err)
	}
	l := s.options.Listeners
	if l[0].TLS == nil || l[0].TLS.ClientAuth != tls.RequireAndVerifyClientCert || l[0].TLS.GetCertificate == nil || len(l[0].SASL) != 3 || l[1].TLS != nil {
		t.Errorf("%+v", l)
	}
	for _, serial := range []int64{1, 2} {
		if err := os.WriteFile(store, clitest.PEMFile(t, serial), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(store, time.Time{}, time.Unix(serial, 0)); err != nil {
			t.Fatal(err)
		}
		if got, err := l[0].TLS.GetCertificate(nil); err != nil || got.Leaf.SerialNumber.Int64() != serial {
			t.Errorf("after the file was replaced: %v, %v, want number %d", got, err, serial)
		}
	}
}

// TestSettings_Node: the properties about a node that moves in, and those that keep records.
func TestSettings_Node(t *testing.T) {
	s, err := configured(t, "log.dir=/a\nbroker.id=-1\nnode.id=0\nlog.cleanup.policy=\noncelog.take.over=never", []string{"KAFKA_DELETE_TOPIC_ENABLE=False"})
	if err != nil {
		t.Fatal(err)
	}
	o := s.options
	if policy, set := o.Topics["cleanup.policy"]; !set || policy != "" || o.NodeID == nil || *o.NodeID != 0 || !o.KeepTopics || o.TakeOver != oncelog.TakeOverNever {
		t.Errorf("%+v", o)
	}
}
