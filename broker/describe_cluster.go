package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
)

// Types of endpoints.
const (
	endpointBrokers     = 1
	endpointControllers = 2
)

// describeCluster answers DescribeCluster.
func describeCluster(c *call, req *kmsg.DescribeClusterRequest) *kmsg.DescribeClusterResponse {
	resp := kmsg.NewPtrDescribeClusterResponse()
	resp.EndpointType = endpointBrokers
	if req.Version >= 1 && req.EndpointType != endpointBrokers {
		err := &refusal{errorcode.UnsupportedEndpointType, "there is no such type of endpoint"}
		if req.EndpointType == endpointControllers {
			err = &refusal{errorcode.MismatchedEndpointType, "this is the address of a broker, not of a controller"}
		}
		resp.ErrorCode, resp.ErrorMessage = err.code, &err.text
		return resp
	}
	resp.ClusterID, resp.ControllerID = c.clusterID, c.node()
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = c.clusterOperations()
	}
	for i := range int32(c.options.VirtualBrokers) {
		node, at := kmsg.NewDescribeClusterResponseBroker(), c.address(c.node()+i)
		node.NodeID, node.Host, node.Port = c.node()+i, at.host, at.port
		resp.Brokers = append(resp.Brokers, node)
	}
	return resp
}
