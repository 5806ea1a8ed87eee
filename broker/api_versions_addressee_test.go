package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
)

// TestAPIVersions_Addressee has the cases that need the id of the cluster, which a recording cannot name.
func TestAPIVersions_Addressee(t *testing.T) {
	aloneAndInCluster(t, func(t *testing.T, b *Broker, _ string) {
		p := newPipeline(t, b)
		metadata := roundTrip[*kmsg.MetadataResponse](p, &kmsg.MetadataRequest{Version: 12})
		node := metadata.Brokers[0].NodeID
		for _, c := range []struct {
			cluster string
			node    int32
			want    int16
		}{
			{*metadata.ClusterID, node, errorcode.None},
			{*metadata.ClusterID, node + 1, errorcode.RebootstrapRequired},
			{"another", node, errorcode.RebootstrapRequired},
		} {
			p.post(&kmsg.ApiVersionsRequest{Version: 5, ClientSoftwareName: "a", ClientSoftwareVersion: "1", ClusterID: &c.cluster, NodeID: c.node})
			// Version 0 has a header without tags, as all responses of this API, and begins with the code too.
			resp, _ := p.receive(&kmsg.ApiVersionsRequest{})
			if got := resp.(*kmsg.ApiVersionsResponse).ErrorCode; got != c.want {
				t.Errorf("node %d of the cluster %q: code %d, want %d", c.node, c.cluster, got, c.want)
			}
		}
	})
}
