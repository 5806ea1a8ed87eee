package broker

import (
	"maps"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

// feature is a feature of Kafka's protocol: the levels that the broker supports, and the one
// that clients use.
type feature struct {
	name          string
	min, max, use int16
}

// metadataVersion is the level of Kafka's feature metadata.version (KIP-778), by which tools name the release of a
// cluster. It is 4.0-IV3, the newest level up to which the broker has all client-visible parts. The next level
// stands for eligible leader replicas.
const metadataVersion = 25

// features returns metadata.version, and the features that change how clients work. From group.version 1 on there is
// the newer protocol of consumer groups. At transaction.version 2 the epoch of a producer rises
// with each transaction. Level 1 of share.version has share groups, and level 2 their dead-letter topics.
func (t *topology) features() []feature {
	transactions := feature{name: "transaction.version", max: 2, use: 2}
	if t.options.Store.Transactions.TV1 {
		transactions.use = 1
	}
	list := []feature{
		{name: "group.version", max: 1, use: 1},
		{name: "metadata.version", min: metadataVersion, max: metadataVersion, use: metadataVersion},
		transactions,
	}
	shares := feature{name: "share.version", max: 2}
	if t.checkShares() == nil {
		shares.use = 2
	}
	if list = slices.Insert(list, 2, shares); t.cluster != nil {
		list = append(list, feature{member.Feature, 1, node.LevelMax, int16(max(t.cluster.look().Level, 1))})
	}
	return list
}

// software is what the name and version of a client library may look like.
var software = regexp.MustCompile(`^[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?$`)

// apiVersions answers ApiVersions: the first request of every client.
func apiVersions(c *call, req *kmsg.ApiVersionsRequest) *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	if req.Version >= 3 && !(software.MatchString(req.ClientSoftwareName) && software.MatchString(req.ClientSoftwareVersion)) {
		resp.ErrorCode = errorcode.InvalidRequest
		return resp
	}
	resp.ErrorCode = c.checkAddressee(req)
	if resp.ErrorCode != errorcode.None {
		return resp
	}
	resp.ApiKeys = slices.Clone(c.versions)
	resp.FinalizedFeaturesEpoch = 1
	for _, f := range c.topology.features() {
		if f.name == member.Feature { // the others change only with it
			resp.FinalizedFeaturesEpoch = int64(f.use)
		}
		// Old Java clients fail on supported features from level 0.
		if f.min > 0 || req.Version >= 4 {
			s := kmsg.NewApiVersionsResponseSupportedFeature()
			s.Name, s.MinVersion, s.MaxVersion = f.name, f.min, f.max
			resp.SupportedFeatures = append(resp.SupportedFeatures, s)
		}
		if f.use == 0 { // Kafka does not list a feature that is off
			continue
		}
		u := kmsg.NewApiVersionsResponseFinalizedFeature()
		u.Name, u.MinVersionLevel, u.MaxVersionLevel = f.name, f.use, f.use
		resp.FinalizedFeatures = append(resp.FinalizedFeatures, u)
	}
	return resp
}

// checkAddressee returns an error code if the client has meant to connect to another broker or cluster (KIP-1242).
// The client then starts again with its bootstrap servers.
func (c *call) checkAddressee(req *kmsg.ApiVersionsRequest) int16 {
	namesCluster, namesNode := req.ClusterID != nil, req.NodeID != -1
	if namesCluster != namesNode {
		return errorcode.InvalidRequest
	}
	if !namesCluster {
		return errorcode.None
	}
	otherNode := req.NodeID != c.topology.node()+int32(c.client.listener.node)
	otherCluster := c.clusterID != "" && *req.ClusterID != c.clusterID // A node that is starting does not know its cluster.
	if otherNode || otherCluster {
		return errorcode.RebootstrapRequired
	}
	return errorcode.None
}

// listVersions returns the versions of APIs, sorted by key.
func listVersions(apis map[int16]*api) (list []kmsg.ApiVersionsResponseApiKey) {
	for _, key := range slices.Sorted(maps.Keys(apis)) {
		list = append(list, versionsOf(apis[key]))
	}
	return list
}

func versionsOf(a *api) kmsg.ApiVersionsResponseApiKey {
	k := kmsg.NewApiVersionsResponseApiKey()
	k.ApiKey, k.MinVersion, k.MaxVersion = a.key, a.min, a.max
	return k
}

// unsupportedVersion answers a client that speaks a newer version of ApiVersions, in version 0,
// which every client reads. The client asks again in a version that the response names.
func unsupportedVersion(a *api) *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.ErrorCode = errorcode.UnsupportedVersion
	resp.ApiKeys = append(resp.ApiKeys, versionsOf(a))
	return resp
}
