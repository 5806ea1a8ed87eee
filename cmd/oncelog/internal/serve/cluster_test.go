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
