package broker

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/oncelog/oncelog/internal/test/serveproc"
)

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
