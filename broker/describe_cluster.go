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
	resp.ClusterID, resp.ControllerID = c.clusterID, c.controller()
	if resp.ControllerID < 0 {
		resp.ControllerID = c.cluster.look().otherLeader()
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = c.clusterOperations()
	}
	for _, b := range c.brokers() {
		resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
	}
	return resp
}
