package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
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
		err := refusal.New(errorcode.UnsupportedEndpointType, "there is no such type of endpoint")
		if req.EndpointType == endpointControllers {
			err = refusal.New(errorcode.MismatchedEndpointType, "this is the address of a broker, not of a controller")
		}
		resp.ErrorCode, resp.ErrorMessage = err.Code, &err.Text
		return resp
	}
	resp.ClusterID, resp.ControllerID = c.clusterID, c.endpoints().controller()
	if resp.ControllerID < 0 {
		resp.ControllerID = c.cluster.look().otherLeader()
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = c.access.clusterOperations()
	}
	brokers := c.endpoints().brokers()
	if c.cluster != nil {
		brokers = c.cluster.look().brokers(c.endpoints().listenerID(), resp.ControllerID >= 0)
	}
	for _, b := range brokers {
		resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
	}
	if req.IncludeFencedBrokers && c.cluster != nil {
		c.addFenced(resp)
	}
	return resp
}

// addFenced adds the members that are down or still join, if their addresses are known.
func (c *call) addFenced(resp *kmsg.DescribeClusterResponse) {
	v := c.cluster.look()
	for i := range v.Members {
		b, found := v.endpoint(i, c.endpoints().listenerID())
		if !found || v.isUp(&v.Members[i]) {
			continue
		}
		resp.Brokers = slices.DeleteFunc(resp.Brokers, func(listed kmsg.DescribeClusterResponseBroker) bool { return listed.NodeID == b.NodeID })
		resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack, IsFenced: true})
	}
}
