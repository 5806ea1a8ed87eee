package serve

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
)

// TestClient_Security connects with certificates on both sides and a password.
func TestClient_Security(t *testing.T) {
	store, file := filepath.Join(t.TempDir(), "store.pem"), filepath.Join(t.TempDir(), "client.properties")
	mustSucceed(t, os.WriteFile(store, clitest.PEMFile(t, 1), 0o600))
	key, trust := "ssl.keystore.type=PEM\nssl.keystore.location="+store+"\n", "ssl.truststore.type=PEM\nssl.truststore.location="+store+"\n"
	s, err := configured(t, key+trust+"log.dir=/a\nlisteners=SASL_SSL://127.0.0.1:0\nssl.client.auth=required\noncelog.user.alice=a secret", nil)
	mustSucceed(t, err)
	b, err := broker.Start("", s.options)
	mustSucceed(t, err)
	defer b.Close(context.Background())
	const login = "sasl.username=alice\nsasl.password=a secret\nsasl.mechanism="
	const jaas = `sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="a secret";`
	otherName := "\nbootstrap.servers=SASL_SSL://" + strings.Replace(b.Addr(), "127.0.0.1", "localhost", 1)
	const anyName = "\nssl.endpoint.identification.algorithm="
	for properties, want := range map[string]string{
		key + trust + login + "PLAIN" + otherName:             "not valid for any names",
		key + trust + login + "PLAIN" + otherName + anyName:   "",
		key + login + "PLAIN" + anyName:                       "ssl.truststore.location",
		key + login + "PLAIN\nssl.ca.location=" + store:       "",
		key + trust + login + "PLAIN":                         "",
		key + trust + login + "SCRAM-SHA-256":                 "",
		key + trust + jaas + "\nsasl.mechanism=SCRAM-SHA-512": "",
		key + trust + login + "PLAIN\nsasl.password=wrong":    "SASL_AUTHENTICATION_FAILED",
		key + trust + login + "GSSAPI":                        "want PLAIN",
		key + trust:                                           "password is missing",
		key + login + "PLAIN":                                 "unknown authority",
		key + trust + login + "PLAIN\nsecurity.protocol=TLS":  "want PLAINTEXT",
	} {
		mustSucceed(t, os.WriteFile(file, []byte("security.protocol=SASL_SSL\nbootstrap.servers="+b.Addr()+"\n"+properties), 0o600))
		list := client.NewTopicCommand()
		list.SetArgs([]string{"list", "--client-config", file})
		list.SetOut(io.Discard)
		list.SetErr(io.Discard)
		err := list.Execute()
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s\ngives %v, want %q", properties, err, want)
		}
	}
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
