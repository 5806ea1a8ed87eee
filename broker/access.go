package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/auth"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// AccessOptions says who may do what. With the zero value every user may do everything.
type AccessOptions struct {
	// Enforce makes access rules (ACLs) decide. Clients with the right to do so manage them,
	// as with Kafka's kafka-acls.sh.
	Enforce bool
	// SuperUsers may do everything, as in "User:admin".
	SuperUsers []string
	// AllowWithoutRule lets every user use what no rule is about.
	AllowWithoutRule bool
}

// anonymous is the user of connections without password and certificate.
const anonymous = "User:ANONYMOUS"

// denials are the errors for what a user may not do, by the kind of the resource.
var denials = map[kmsg.ACLResourceType]*refusal.Error{
	kmsg.ACLResourceTypeTopic: refusal.New(errorcode.TopicDenied, "the user may not do this with the topic"),
	kmsg.ACLResourceTypeGroup: refusal.New(errorcode.GroupDenied, "the user may not do this with the group"),
	kmsg.ACLResourceTypeCluster: refusal.New(errorcode.ClusterDenied,
		"the user may not do this with the cluster"),
	kmsg.ACLResourceTypeTransactionalId: refusal.New(errorcode.TransactionalIDDenied,
		"the user may not do this with the transactional id"),
}

// may returns an error if the user may not do something with a resource. It logs
// a denial, so the caller must refuse that part of the request.
func (c *call) may(do kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) error {
	err := c.authorize(do, kind, name)
	if err != nil {
		c.logDenial(auth.Action{User: c.user, Host: c.ip(), Operation: do, Kind: kind, Name: name})
	}
	return err
}

// can is may without the log line. It is for filtering lists, and for trying one of several rights.
func (c *call) can(do kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
	return c.authorize(do, kind, name) == nil
}

// canCluster reports whether the user may do something with the cluster. It logs nothing.
func (c *call) canCluster(do kmsg.ACLOperation) bool {
	return c.can(do, kmsg.ACLResourceTypeCluster, auth.ClusterName)
}

// seesTopic reports whether the user may describe a topic. It logs nothing.
func (c *call) seesTopic(name string) bool {
	return c.can(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, name)
}

// authorize makes the decision for may and can.
func (c *call) authorize(do kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) error {
	if c.acls.Allows(&auth.Action{User: c.user, Host: c.ip(), Operation: do, Kind: kind, Name: name}) {
		return nil
	}
	return denials[kind]
}

// mayTopic returns an error if the user may not do something with a topic.
func (c *call) mayTopic(do kmsg.ACLOperation, name string) error {
	return c.may(do, kmsg.ACLResourceTypeTopic, name)
}

// mayGroup returns an error if the user may not do something with a group.
func (c *call) mayGroup(do kmsg.ACLOperation, name string) error {
	return c.may(do, kmsg.ACLResourceTypeGroup, name)
}

// mayTxn returns an error if the user may not do something with a transactional id.
func (c *call) mayTxn(do kmsg.ACLOperation, id string) error {
	return c.may(do, kmsg.ACLResourceTypeTransactionalId, id)
}

// mayCluster returns an error if the user may not do something with the cluster.
func (c *call) mayCluster(do kmsg.ACLOperation) error {
	return c.may(do, kmsg.ACLResourceTypeCluster, auth.ClusterName)
}

// mayCreate returns an error if the user may not create a topic.
func (c *call) mayCreate(topic string) error {
	if c.canCluster(kmsg.ACLOperationCreate) {
		return nil
	}
	return c.mayTopic(kmsg.ACLOperationCreate, topic)
}

// mayProduce returns an error if the user may not be a producer without a transactional id.
func (c *call) mayProduce() error {
	if !c.canCluster(kmsg.ACLOperationIdempotentWrite) &&
		c.acls.AllowsSome(&auth.Action{User: c.user, Host: c.ip(), Operation: kmsg.ACLOperationWrite,
			Kind: kmsg.ACLResourceTypeTopic}) {
		return nil
	}
	return c.mayCluster(kmsg.ACLOperationIdempotentWrite)
}

// operationsOf are the operations that responses list for a resource.
var operationsOf = map[kmsg.ACLResourceType][]kmsg.ACLOperation{
	kmsg.ACLResourceTypeTopic: {kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationCreate, kmsg.ACLOperationDelete,
		kmsg.ACLOperationAlter, kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs},
	kmsg.ACLResourceTypeGroup: {kmsg.ACLOperationRead, kmsg.ACLOperationDelete, kmsg.ACLOperationDescribe,
		kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs},
	kmsg.ACLResourceTypeCluster: {kmsg.ACLOperationCreate, kmsg.ACLOperationAlter, kmsg.ACLOperationDescribe, kmsg.ACLOperationClusterAction,
		kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs, kmsg.ACLOperationIdempotentWrite},
}

// clusterOperations returns what the user may do with the cluster, as far as the user may know it.
func (c *call) clusterOperations() int32 {
	if !c.canCluster(kmsg.ACLOperationDescribe) {
		return 0
	}
	return c.operations(kmsg.ACLResourceTypeCluster, auth.ClusterName)
}

// operations returns what the user may do with a resource: a bit for each operation.
func (c *call) operations(kind kmsg.ACLResourceType, name string) (bits int32) {
	for _, do := range operationsOf[kind] {
		if c.can(do, kind, name) {
			bits |= 1 << do
		}
	}
	return bits
}

// splitGroups separates the groups on which the user may perform an operation from the others.
func (c *call) splitGroups(do kmsg.ACLOperation, names []string) (allowed, denied []string) {
	for _, name := range names {
		if c.mayGroup(do, name) == nil {
			allowed = append(allowed, name)
		} else {
			denied = append(denied, name)
		}
	}
	return allowed, denied
}
