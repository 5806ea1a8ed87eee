package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/auth"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// AccessOptions says who may do what. With the zero value every user may do everything.
type AccessOptions struct {
	// Enforce checks requests against the ACLs. Clients with the right to do so manage the ACLs,
	// as with Kafka's kafka-acls.sh.
	Enforce bool
	// SuperUsers may do everything, as in "User:admin".
	SuperUsers []string
	// AllowWithoutRule lets every user use what no rule is about.
	AllowWithoutRule bool
}

// anonymous is the user of connections without password and certificate.
const anonymous = "User:ANONYMOUS"

// access is the third check of a request: it authorizes what the request does with each resource. The handler
// calls it, because only the handler knows the resources and how to report a denial.
type access struct {
	acls   *auth.Authorizer
	client *clientInfo
	audit  *auditor
}

// action returns an operation of the client on a resource.
func (c *clientInfo) action(do kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) auth.Action {
	return auth.Action{User: c.user, Host: c.ip(), Operation: do, Kind: kind, Name: name}
}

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
func (a *access) may(do kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) error {
	err := a.authorize(do, kind, name)
	if err != nil {
		a.audit.logDenial(a.client.action(do, kind, name))
	}
	return err
}

// can is may without the log line. It is for filtering lists, and for trying one of several rights.
func (a *access) can(do kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
	return a.authorize(do, kind, name) == nil
}

// canCluster reports whether the user may do something with the cluster. It logs nothing.
func (a *access) canCluster(do kmsg.ACLOperation) bool {
	return a.can(do, kmsg.ACLResourceTypeCluster, auth.ClusterName)
}

// seesTopic reports whether the user may describe a topic. It logs nothing.
func (a *access) seesTopic(name string) bool {
	return a.can(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, name)
}

// authorize makes the decision for may and can.
func (a *access) authorize(do kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) error {
	if a.acls.Allows(new(a.client.action(do, kind, name))) {
		return nil
	}
	return denials[kind]
}

// mayTopic returns an error if the user may not do something with a topic.
func (a *access) mayTopic(do kmsg.ACLOperation, name string) error {
	return a.may(do, kmsg.ACLResourceTypeTopic, name)
}

// mayGroup returns an error if the user may not do something with a group.
func (a *access) mayGroup(do kmsg.ACLOperation, name string) error {
	return a.may(do, kmsg.ACLResourceTypeGroup, name)
}

// mayTxn returns an error if the user may not do something with a transactional id.
func (a *access) mayTxn(do kmsg.ACLOperation, id string) error {
	return a.may(do, kmsg.ACLResourceTypeTransactionalId, id)
}

// mayCluster returns an error if the user may not do something with the cluster.
func (a *access) mayCluster(do kmsg.ACLOperation) error {
	return a.may(do, kmsg.ACLResourceTypeCluster, auth.ClusterName)
}

// mayCreate returns an error if the user may not create a topic.
func (a *access) mayCreate(topic string) error {
	if a.canCluster(kmsg.ACLOperationCreate) {
		return nil
	}
	return a.mayTopic(kmsg.ACLOperationCreate, topic)
}

// mayProduce returns an error if the user may not be a producer without a transactional id.
func (a *access) mayProduce() error {
	write := a.client.action(kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, "")
	if a.canCluster(kmsg.ACLOperationIdempotentWrite) || a.acls.AllowsSome(&write) {
		return nil
	}
	return a.mayCluster(kmsg.ACLOperationIdempotentWrite)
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
func (a *access) clusterOperations() int32 {
	if !a.canCluster(kmsg.ACLOperationDescribe) {
		return 0
	}
	return a.operations(kmsg.ACLResourceTypeCluster, auth.ClusterName)
}

// operations returns what the user may do with a resource: a bit for each operation.
func (a *access) operations(kind kmsg.ACLResourceType, name string) (bits int32) {
	for _, do := range operationsOf[kind] {
		if a.can(do, kind, name) {
			bits |= 1 << do
		}
	}
	return bits
}

// splitGroups separates the groups on which the user may perform an operation from the others.
func (a *access) splitGroups(do kmsg.ACLOperation, names []string) (allowed, denied []string) {
	for _, name := range names {
		if a.mayGroup(do, name) == nil {
			allowed = append(allowed, name)
		} else {
			denied = append(denied, name)
		}
	}
	return allowed, denied
}

// mayConfigs returns an error if the user may not describe or alter the configurations of a resource.
func (a *access) mayConfigs(do kmsg.ACLOperation, r configResource) error {
	switch r.kind {
	case kmsg.ConfigResourceTypeTopic:
		return a.mayTopic(do, r.name)
	case resourceGroup:
		return a.mayGroup(do, r.name)
	case kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger, resourceClientMetrics:
		return a.mayCluster(do)
	}
	return nil
}

// mayFetch returns an error unless the user may read a topic. A request of a replica needs the
// rights of a broker instead.
func (a *access) mayFetch(req *kmsg.FetchRequest, topic string) error {
	if !isReplica(req) {
		return a.mayTopic(kmsg.ACLOperationRead, topic)
	}
	if err := a.mayCluster(kmsg.ACLOperationClusterAction); err != nil {
		return refusal.New(errorcode.TopicDenied, err.Error())
	}
	return nil
}

// isReplica reports whether the sender of a Fetch claims to be a broker.
func isReplica(req *kmsg.FetchRequest) bool {
	if req.Version >= fetchReplicaState {
		return req.ReplicaState.ID >= 0
	}
	return req.ReplicaID >= 0
}

// authorizeCommit returns the error of each offset that the user may not commit. A commit in a transaction has
// a transactional id.
// If the request has topic ids, an offset without the name of its topic has an unknown id.
func (a *access) authorizeCommit(transactionalID *string, group string, offsets []oncelog.OffsetCommit, byID bool) []error {
	var denied error
	if transactionalID != nil {
		denied = a.mayTxn(kmsg.ACLOperationWrite, *transactionalID)
	}
	if denied == nil {
		denied = a.mayGroup(kmsg.ACLOperationRead, group)
	}
	errs := make([]error, len(offsets))
	for i := range offsets {
		switch topic := offsets[i].Partition.Topic; {
		case denied != nil:
			errs[i] = denied
		case byID && topic == "":
			errs[i] = errUnknownTopicID
		default:
			errs[i] = a.mayTopic(kmsg.ACLOperationRead, topic)
		}
	}
	return errs
}

// mayDescribeAssigned returns an error unless the user may describe all topics that a group reads.
func (a *access) mayDescribeAssigned(g *kmsg.ConsumerGroupDescribeResponseGroup) error {
	for _, m := range g.Members {
		for _, assigned := range []kmsg.Assignment{m.Assignment, m.TargetAssignment} {
			for _, t := range assigned.TopicPartitions {
				if err := a.mayTopic(kmsg.ACLOperationDescribe, t.Topic); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
