package broker

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// Resources that this version of kmsg does not name.
const (
	resourceClientMetrics = 16
	resourceGroup         = 32
)

// configResources are the resources that ListConfigResources knows. There are no metrics that
// clients shall send.
var configResources = []int8{int8(kmsg.ConfigResourceTypeTopic), int8(kmsg.ConfigResourceTypeBroker), int8(kmsg.ConfigResourceTypeBrokerLogger), resourceClientMetrics, resourceGroup}

// listConfigResources answers ListConfigResources: what has configurations.
func listConfigResources(c *call, req *kmsg.ListConfigResourcesRequest) *kmsg.ListConfigResourcesResponse {
	resp := kmsg.NewPtrListConfigResourcesResponse()
	if err := c.access.mayCluster(kmsg.ACLOperationDescribeConfigs); err != nil {
		resp.ErrorCode = refusal.CodeOf(err)
		return resp
	}
	kinds := req.ResourceTypes
	if req.Version == 0 {
		kinds = []int8{resourceClientMetrics}
	} else if len(kinds) == 0 {
		kinds = configResources
	}
	for _, kind := range kinds {
		if !slices.Contains(configResources, kind) {
			resp.ErrorCode, resp.ConfigResources = errorcode.UnsupportedVersion, nil
			return resp
		}
		for _, name := range c.configured(kmsg.ConfigResourceType(kind)) {
			resp.ConfigResources = append(resp.ConfigResources, kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: kind})
		}
	}
	return resp
}

// configured returns the names of all resources of a type.
func (c *call) configured(kind kmsg.ConfigResourceType) (names []string) {
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		for _, info := range c.store.Topics() {
			names = append(names, info.Name)
		}
	case resourceGroup:
		names = c.groupConfigs.own.Resources()
	case kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger:
		for _, id := range c.topology.brokerIDs() {
			names = append(names, strconv.Itoa(int(id)))
		}
	}
	return names
}
