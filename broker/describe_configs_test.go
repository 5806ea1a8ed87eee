package broker

import (
	"net"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// TestConfigs_Documented: every configuration that clients see says what it is.
func TestConfigs_Documented(t *testing.T) {
	b, err := Start("", Options{Store: oncelog.Options{Tier: oncelog.TierOptions{Bucket: membucket.New()}}})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close(t.Context())
	end, other := net.Pipe()
	defer end.Close()
	defer other.Close()
	c := &newConn(b, b.listeners[0], end).newRequest(0).call
	for _, v := range append(c.brokerConfigs(), topicConfigs(&topicconfig.Settings{}, c.defaults())...) {
		if v.document() == nil {
			t.Errorf("%s has no documentation", v.name)
		}
	}
}
