package serve

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cluster"
)

// TestSetCluster_Protection: other hosts need a key, or the property that asks for none.
func TestSetCluster_Protection(t *testing.T) {
	key, err := cluster.NewKey()
	file := filepath.Join(t.TempDir(), "key.pem")
	if err != nil || os.WriteFile(file, key, 0o600) != nil {
		t.Fatal("there is no key")
	}
	for variable, want := range map[string]string{
		"KAFKA_BROKER_RACK=a":                      "--cluster-key",
		"KAFKA_ONCELOG_CLUSTER_KEY=" + file:        "",
		"KAFKA_ONCELOG_CLUSTER_KEY=" + string(key): "name of its file",
		"KAFKA_ONCELOG_CLUSTER_PLAINTEXT=true":     "",
	} {
		var line commandLine
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		line.addFlags(flags)
		if err := flags.Parse([]string{"--data", "data", "--node", "2", "--cluster", "1=a.example:9191, 2=b.example:9191"}); err != nil {
			t.Fatal(err)
		}
		s, err := configure(&line, flags, []string{variable})
		switch {
		case want != "" && (err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "BEGIN")):
			t.Errorf("%.40s: got %v, want %q", variable, err, want)
		case want == "" && (err != nil || s.options.Cluster.Node != 2 || s.options.Cluster.Peers[2] != "b.example:9191" || s.options.Cluster.Plaintext != (s.options.Cluster.TLS == nil)):
			t.Errorf("%.40s: got %+v, %v", variable, s.options.Cluster, err)
		}
	}
}

// TestSetCluster_StatusURL: a node publishes an address of its status page only if others can use it.
func TestSetCluster_StatusURL(t *testing.T) {
	const remote, local = "--cluster 1=a.example:9191", "--cluster 1=127.0.0.1:9191"
	for _, c := range []struct{ flags, property, url, refusal string }{
		{flags: remote},
		{flags: remote + " --admin :9644", url: "http://a.example:9644"},
		{flags: remote + " --admin 0.0.0.0:9644", url: "http://a.example:9644"},
		{flags: remote + " --default-admin [::]:9644", url: "http://a.example:9644"},
		{flags: remote + " --admin 192.0.2.1:80", url: "http://192.0.2.1:80"},
		{flags: remote + " --admin localhost:9644"},
		{flags: remote + " --admin :0"},
		{flags: local + " --admin localhost:9644", url: "http://localhost:9644"},
		{flags: "--cluster 1=[2001:db8::1]:9191 --admin :9644", url: "http://[2001:db8::1]:9644"},
		{flags: remote + " --admin localhost:9644", property: "https://ops.example/a", url: "https://ops.example/a"},
		{flags: remote + " --admin :9644", property: "a.example:9644", refusal: "want http://"},
		{flags: remote + " --admin :9644", property: "http://me:secret@a.example", refusal: "has a user"},
		{flags: remote, property: "http://a.example", refusal: "add --admin"},
		{flags: "--admin :9644", property: "http://a.example", refusal: "add --cluster"},
	} {
		environment := []string{"KAFKA_ONCELOG_CLUSTER_PLAINTEXT=true", "KAFKA_ONCELOG_ADMIN_URL=" + c.property}
		if !strings.Contains(c.flags, "--cluster") {
			environment = environment[1:]
		}
		s, err := configured(t, "", environment, strings.Fields("--data data --node 1 "+c.flags)...)
		if c.refusal != "" {
			if err == nil || !strings.Contains(err.Error(), c.refusal) || strings.Contains(err.Error(), "secret") {
				t.Errorf("%+v: got the error %v", c, err)
			}
		} else if err != nil {
			t.Errorf("%+v: %v", c, err)
		} else if got := s.options.Cluster.URL; got != c.url {
			t.Errorf("%+v: got the URL %q", c, got)
		}
	}
}
