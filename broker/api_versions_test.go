package broker

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/oncelog/oncelog/broker/errorcode"
)

// versionsAt returns what a client learns from one version of ApiVersions.
func versionsAt(t *testing.T, b *Broker, version int16) *kversion.Versions {
	limits := kversion.Stable()
	limits.SetMaxKeyVersion(kmsg.ApiVersions.Int16(), version)
	req := &kmsg.ApiVersionsRequest{ClientSoftwareName: "test", ClientSoftwareVersion: "1"}
	resp, err := req.RequestWith(t.Context(), client(t, b, kgo.MaxVersions(limits)))
	if err != nil || resp.Version != version {
		t.Fatalf("the response to version %d is %+v, %v", version, resp, err)
	}
	return kversion.FromApiVersionsResponse(resp)
}

// TestAPIVersions_MetadataVersion: the features have the levels of a new cluster of Kafka 4.0, apart from
// share.version, which has that of 4.4. metadata.version cannot be changed.
func TestAPIVersions_MetadataVersion(t *testing.T) {
	b, kafka := limited(t, Options{}), map[string]int16{}
	kversion.V4_0_0().EachFinalizedFeature(func(name string, level int16) { kafka[name] = level })
	want := kafka["metadata.version"]
	kafka["share.version"] = 2
	for version := int16(3); version <= 4; version++ {
		ours, finalized, supported := versionsAt(t, b, version), false, false
		ours.EachFinalizedFeature(func(name string, level int16) {
			finalized = finalized || name == "metadata.version"
			if level != kafka[name] {
				t.Errorf("version %d: %s is %d, want %d", version, name, level, kafka[name])
			}
		})
		ours.EachSupportedFeature(func(name string, least, most int16) {
			supported = supported || name == "metadata.version" && least <= want && want <= most
		})
		if !finalized || !supported {
			t.Errorf("version %d: metadata.version is finalized: %t, supported: %t", version, finalized, supported)
		}
	}
	p, refused := newPipeline(t, b), kerr.InvalidUpdateVersion.Code
	for level, code := range map[int16]int16{want - 1: refused, want: 0, want + 1: refused} {
		resp := roundTrip[*kmsg.UpdateFeaturesResponse](p, &kmsg.UpdateFeaturesRequest{Version: 2,
			FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{
				{Feature: "metadata.version", MaxVersionLevel: level, UpgradeType: 1}}})
		if resp.ErrorCode != code {
			t.Errorf("an update to level %d has the code %d, want %d", level, resp.ErrorCode, code)
		}
	}
}

// TestAPIVersions_Guess checks what the manual says about franz-go's guess of the release: only the four APIs of
// delegation tokens keep it from naming the newest release that it can name.
func TestAPIVersions_Guess(t *testing.T) {
	ours := versionsAt(t, limited(t, Options{}), 4)
	if got := ours.VersionGuess(); !strings.HasPrefix(got, "between v1.0") {
		t.Errorf("the guess is %q: update docs/reference/compatibility.md", got)
	}
	for key := kmsg.CreateDelegationToken.Int16(); key <= kmsg.DescribeDelegationToken.Int16(); key++ {
		newest, _ := kversion.Stable().LookupMaxKeyVersion(key)
		ours.SetMaxKeyVersion(key, newest)
	}
	if got, want := ours.VersionGuess(), "at least v3.9"; got != want {
		t.Errorf("with delegation tokens the guess would be %q, want %q", got, want)
	}
}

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
