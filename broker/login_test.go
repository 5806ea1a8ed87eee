package broker_test

import (
	"bytes"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

// TestLogin_UsersOfListener: as in Kafka, the users of a listener count only there, PLAIN knows only
// them, and a name may have another password with SCRAM. A refused login is logged.
func TestLogin_UsersOfListener(t *testing.T) {
	var log bytes.Buffer // the handler locks it
	b := start(t, "", broker.Options{Store: oncelog.Options{Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))},
		Listeners: []broker.Listener{{}, {SASL: mechanisms, Users: map[string]string{"admin": "inside"}}, {SASL: mechanisms, Users: map[string]string{"app": "outside"}}}})
	altered, err := admin(t, b).AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "admin", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "stored"}})
	if err != nil || altered.Error() != nil {
		t.Fatal(err, altered)
	}
	for _, c := range []struct {
		listener                  int
		mechanism, user, password string
		want                      bool
	}{
		{1, broker.MechanismPlain, "admin", "inside", true},
		{2, broker.MechanismPlain, "app", "outside", true},
		{1, broker.MechanismSCRAM256, "admin", "stored", true},
		{2, broker.MechanismPlain, "admin", "inside", false},
		{2, broker.MechanismSCRAM512, "admin", "inside", false},
		{2, broker.MechanismPlain, "admin", "stored", false},
	} {
		client := connect(t, b, kgo.SeedBrokers(b.Addrs()[c.listener]), kgo.SASL(logins(c.user, c.password)[c.mechanism]))
		if err := client.Ping(t.Context()); (err == nil) != c.want {
			t.Errorf("%+v: %v", c, err)
		}
	}
	stop(t, b)
	if text := log.String(); !strings.Contains(text, `msg="refused a login" client=127.0.0.1:`) || !strings.Contains(text, "user=admin") || strings.Contains(text, "inside") {
		t.Errorf("the log has %s", text)
	}
}

// TestAdmission_Limits: a connection beyond a limit is closed.
func TestAdmission_Limits(t *testing.T) {
	all, local := netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("127.0.0.1/32")
	for name, c := range map[string]struct {
		options broker.Options
		served  int // of three
	}{
		"listed host":     {broker.Options{ConnectionsOfHosts: map[netip.Prefix]int{all: 0, local: 2}}, 2},
		"other host":      {broker.Options{ConnectionsOfHosts: map[netip.Prefix]int{all: 0, netip.MustParsePrefix("127.0.0.2/32"): 2}}, 0},
		"more than other": {broker.Options{ConnectionsOfHostMax: 1, ConnectionsOfHosts: map[netip.Prefix]int{local: 3}}, 3},
		"listener":        {broker.Options{Listeners: []broker.Listener{{ConnectionsMax: 1}}}, 1},
	} {
		b, served := start(t, "", c.options), 0
		for range 3 {
			n, err := net.Dial("tcp", b.Addr())
			if err != nil { // it was reset at once
				continue
			}
			defer n.Close()
			_ = n.SetDeadline(time.Now().Add(time.Minute))
			_, _ = n.Write(kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1)) // the read fails too
			if _, err := n.Read(make([]byte, 1)); err == nil {
				served++
			}
		}
		if served != c.served {
			t.Errorf("%s: %d connections are served, want %d", name, served, c.served)
		}
	}
}
