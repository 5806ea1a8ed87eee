package access

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// accessRequest is a request of TestAccess_AsKafka. It changes nothing that another one shows.
type accessRequest struct {
	name string
	make func(*accessScene) kmsg.Request
}

func always(name string, req kmsg.Request) accessRequest {
	return accessRequest{name, func(*accessScene) kmsg.Request { return req }}
}

var accessRequests = slices.Concat(
	topicRequests("xt"), topicRequests("xabsent"), topicRequests("x?"), groupRequests("xg"), groupRequests("xabsent"),
	otherTopicRequests, txnRequests, clusterRequests, configRequests(), ruleRequests())

func topicRequests(topic string) []accessRequest {
	zero := []int32{0}
	return []accessRequest{
		always("Metadata "+topic, &kmsg.MetadataRequest{Version: 12, IncludeTopicAuthorizedOperations: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}),
		always("DescribeTopicPartitions "+topic, &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 9, Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: topic}}}),
		always("Produce "+topic, produceTo(topic, nil, false)),
		always("Fetch "+topic, fetchFrom(12, topic, [16]byte{}, -1)),
		always("Fetch of a replica "+topic, fetchFrom(12, topic, [16]byte{}, 5)),
		always("ListOffsets "+topic, &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
			{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -1}}}}}),
		always("OffsetForLeaderEpoch "+topic, &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
			{Topic: topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1}}}}}),
		always("DeleteRecords "+topic, deleteRecordsOf(topic)),
		always("DescribeProducers "+topic, &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: zero}}}),
		always("CreateTopics "+topic, createTopic(topic, true)),
		always("CreatePartitions "+topic, &kmsg.CreatePartitionsRequest{Version: 3, ValidateOnly: true, TimeoutMillis: 30000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 2}}}),
		always("OffsetCommit "+topic, commitOffsets("xg", topic)),
		always("OffsetFetch "+topic, &kmsg.OffsetFetchRequest{Version: 7, Group: "xg", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: zero}}}),
		always("OffsetDelete "+topic, &kmsg.OffsetDeleteRequest{Group: "xc", Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}}),
		always("TxnOffsetCommit "+topic, &kmsg.TxnOffsetCommitRequest{Version: 3, TransactionalID: "xi", Group: "xg", ProducerID: 1 << 40, Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{}}}}}),
		{"AddPartitionsToTxn xt and " + topic, func(s *accessScene) kmsg.Request { return s.addToTxn(1<<40, slices.Compact([]string{"xt", topic})...) }},
	}
}

func groupRequests(group string) []accessRequest {
	return []accessRequest{
		always("FindCoordinator "+group, &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: []string{group}}),
		always("JoinGroup "+group, &kmsg.JoinGroupRequest{Version: 7, Group: group, SessionTimeoutMillis: 1, ProtocolType: "p"}),
		always("SyncGroup "+group, &kmsg.SyncGroupRequest{Version: 4, Group: group, MemberID: "m"}),
		always("Heartbeat "+group, &kmsg.HeartbeatRequest{Version: 4, Group: group, MemberID: "m"}),
		always("LeaveGroup "+group, &kmsg.LeaveGroupRequest{Version: 2, Group: group, MemberID: "m"}),
		always("DescribeGroups v5 "+group, &kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{group}, IncludeAuthorizedOperations: true}),
		always("DescribeGroups v6 "+group, &kmsg.DescribeGroupsRequest{Version: 6, Groups: []string{group}, IncludeAuthorizedOperations: true}),
		always("OffsetFetch of all topics "+group, &kmsg.OffsetFetchRequest{Version: 8, Groups: []kmsg.OffsetFetchRequestGroup{{Group: group}}}),
		always("OffsetFetch v1 "+group, &kmsg.OffsetFetchRequest{Version: 1, Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "xt", Partitions: []int32{0}}}}),
	}
}

var otherTopicRequests = []accessRequest{
	always("Metadata of all", &kmsg.MetadataRequest{Version: 12}),
	always("Metadata of the cluster", &kmsg.MetadataRequest{Version: 10, Topics: []kmsg.MetadataRequestTopic{}, IncludeClusterAuthorizedOperations: true}),
	always("Metadata by an unknown id", &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: [16]byte{9}}}}),
	{"Metadata by id", func(s *accessScene) kmsg.Request {
		return &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: s.id}}}
	}},
	{"Fetch by id", func(s *accessScene) kmsg.Request { return fetchFrom(15, "", s.id, -1) }},
	{"Fetch of a replica by id", func(s *accessScene) kmsg.Request { return fetchFrom(15, "", s.id, 5) }},
	always("Fetch by an unknown id", fetchFrom(15, "", [16]byte{9}, -1)),
	always("DeleteRecords of an internal topic", deleteRecordsOf("__consumer_offsets")),
	always("Produce to an internal topic", produceTo("__consumer_offsets", nil, false)),
	always("CreateTopics of an internal topic", createTopic("__consumer_offsets", true)),
	always("DeleteTopics xabsent", &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 30000, TopicNames: []string{"xabsent"}}),
	always("DeleteTopics by an unknown id", &kmsg.DeleteTopicsRequest{Version: 6, TimeoutMillis: 30000, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: [16]byte{9}}}}),
	{"DeleteTopics", func(s *accessScene) kmsg.Request {
		s.doomed()
		return &kmsg.DeleteTopicsRequest{Version: 6, TimeoutMillis: 30000, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("xdoomed")}}}
	}},
	{"DeleteTopics by id", func(s *accessScene) kmsg.Request {
		return &kmsg.DeleteTopicsRequest{Version: 6, TimeoutMillis: 30000, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: s.doomed()}}}
	}},
	always("ListGroups", &kmsg.ListGroupsRequest{Version: 4}),
	always("DeleteGroups", &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{"xc"}}),
	always("ConsumerGroupDescribe", &kmsg.ConsumerGroupDescribeRequest{Groups: []string{"xc"}, IncludeAuthorizedOperations: true}),
	always("ConsumerGroupHeartbeat", consumerJoins("xother")),
}

var txnRequests = []accessRequest{
	always("FindCoordinator of a transactional id", &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorType: 1, CoordinatorKeys: []string{"xi"}}),
	always("InitProducerId", initProducer(new("xother"))),
	always("InitProducerId without a transactional id", initProducer(nil)),
	always("InitProducerId without an epoch", &kmsg.InitProducerIDRequest{Version: 4, ProducerID: 7, ProducerEpoch: -1}),
	always("Produce in a transaction", produceTo("xt", new("xi"), true)),
	always("Produce in a transaction without its id", produceTo("xt", nil, true)),
	{"AddPartitionsToTxn of an internal topic", func(s *accessScene) kmsg.Request { return s.addToTxn(1<<40, "xt", "__consumer_offsets") }},
	always("AddPartitionsToTxn of a broker", &kmsg.AddPartitionsToTxnRequest{Version: 4, Transactions: []kmsg.AddPartitionsToTxnRequestTransaction{
		{TransactionalID: "xi", ProducerID: 1 << 40, VerifyOnly: true, Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: "xt", Partitions: []int32{0}}}}}}),
	always("AddOffsetsToTxn", &kmsg.AddOffsetsToTxnRequest{Version: 3, TransactionalID: "xi", ProducerID: 1 << 40, Group: "xg"}),
	always("EndTxn", &kmsg.EndTxnRequest{Version: 3, TransactionalID: "xi", ProducerID: 1 << 40}),
	always("WriteTxnMarkers", &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{
		{ProducerID: 1 << 40, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "xabsent", Partitions: []int32{0}}}}}}),
	always("DescribeTransactions", &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"xi"}}),
	always("ListTransactions", &kmsg.ListTransactionsRequest{}),
}

var clusterRequests = []accessRequest{
	always("DescribeCluster", &kmsg.DescribeClusterRequest{IncludeClusterAuthorizedOperations: true}),
	always("DescribeLogDirs", &kmsg.DescribeLogDirsRequest{Version: 4}),
	always("AlterReplicaLogDirs", &kmsg.AlterReplicaLogDirsRequest{Version: 2, Dirs: []kmsg.AlterReplicaLogDirsRequestDir{
		{Dir: "/absent", Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: "xt", Partitions: []int32{0}}}}}}),
	always("ElectLeaders", &kmsg.ElectLeadersRequest{Version: 2, TimeoutMillis: 30000, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "xabsent", Partitions: []int32{0}}}}),
	always("AlterPartitionReassignments", &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: 30000, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
		{Topic: "xabsent", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{}}}}}),
	always("ListPartitionReassignments", &kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: 30000}),
	always("DescribeQuorum", &kmsg.DescribeQuorumRequest{Version: 1, Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}}),
	always("UpdateFeatures", &kmsg.UpdateFeaturesRequest{Version: 1, TimeoutMillis: 30000, ValidateOnly: true}),
	always("DescribeClientQuotas", &kmsg.DescribeClientQuotasRequest{Version: 1}),
	always("AlterClientQuotas", &kmsg.AlterClientQuotasRequest{Version: 1, ValidateOnly: true, Entries: []kmsg.AlterClientQuotasRequestEntry{
		{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: new("u")}}}}}),
	always("DescribeUserScramCredentials", &kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{}}),
	always("AlterUserScramCredentials", &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "u", Mechanism: 1}}}),
	always("ListConfigResources", &kmsg.ListConfigResourcesRequest{Version: 1, ResourceTypes: []int8{2}}),
	always("DescribeAcls", &kmsg.DescribeACLsRequest{Version: 3, ResourceType: 1, ResourcePatternType: 2, ResourceName: new("xt"), Operation: 1, PermissionType: 1}),
	always("DeleteAcls", &kmsg.DeleteACLsRequest{Version: 3, Filters: []kmsg.DeleteACLsRequestFilter{
		{ResourceType: 1, ResourcePatternType: 1, ResourceName: new("xabsent"), Operation: 1, PermissionType: 1}}}),
	always("Metadata that would create a topic", &kmsg.MetadataRequest{Version: 9, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("x?")}}}),
}

func configRequests() (list []accessRequest) {
	for _, r := range []struct {
		title, name string
		kind        kmsg.ConfigResourceType
	}{{"xt", "xt", 2}, {"xabsent", "xabsent", 2}, {"of all brokers", "", 4}, {"of client metrics", "xabsent", 16}} {
		list = append(list,
			always("DescribeConfigs "+r.title, &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{
				{ResourceType: r.kind, ResourceName: r.name, ConfigNames: []string{"retention.ms"}}}}),
			always("AlterConfigs "+r.title, &kmsg.AlterConfigsRequest{Version: 2, ValidateOnly: true, Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: r.kind, ResourceName: r.name}}}),
			always("IncrementalAlterConfigs "+r.title, &kmsg.IncrementalAlterConfigsRequest{Version: 1, ValidateOnly: true, Resources: []kmsg.IncrementalAlterConfigsRequestResource{
				{ResourceType: r.kind, ResourceName: r.name}}}))
	}
	return list
}

// ruleRequests make rules for a user who never connects.
func ruleRequests() (list []accessRequest) {
	type rule = kmsg.CreateACLsRequestCreation
	for _, r := range []struct {
		title  string
		change func(*rule)
	}{
		{"for a topic", func(*rule) {}},
		{"for a delegation token", func(r *rule) { r.ResourceType = kmsg.ACLResourceTypeDelegationToken }},
		{"for a user", func(r *rule) { r.ResourceType, r.Operation = kmsg.ACLResourceTypeUser, kmsg.ACLOperationCreateTokens }},
		{"for two-phase commits", func(r *rule) { r.ResourceType, r.Operation = kmsg.ACLResourceTypeTransactionalId, 15 }},
		{"with an operation of another type", func(r *rule) { r.Operation = kmsg.ACLOperationClusterAction }},
		{"for another cluster", func(r *rule) { r.ResourceType = kmsg.ACLResourceTypeCluster }},
		{"without a name", func(r *rule) { r.ResourceName = "" }},
		{"without a host", func(r *rule) { r.Host = "" }},
		{"for a principal without a type", func(r *rule) { r.Principal = "nobody" }},
		{"for a principal without a name", func(r *rule) { r.Principal = "User:" }},
		{"for a principal of another type", func(r *rule) { r.Principal = "Group:nobody" }},
	} {
		x := rule{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "y", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: "User:nobody", Host: "*", Operation: kmsg.ACLOperationDescribe, PermissionType: kmsg.ACLPermissionTypeAllow}
		r.change(&x)
		list = append(list, always("CreateAcls "+r.title, &kmsg.CreateACLsRequest{Version: 3, Creations: []rule{x}}))
	}
	return list
}

// doomed returns the id of the topic xdoomed, which it makes anew.
func (s *accessScene) doomed() [16]byte {
	s.ask("admin", &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 30000, TopicNames: []string{"xdoomed"}})
	return s.create("xdoomed")
}

func (s *accessScene) addToTxn(producer int64, topics ...string) kmsg.Request {
	req := &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: "xi", ProducerID: producer, ProducerEpoch: s.producer.ProducerEpoch}
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: topic, Partitions: []int32{0}})
	}
	return req
}

func createTopic(name string, validateOnly bool) kmsg.Request {
	version := int16(7)
	if validateOnly {
		version = 6 // without the id, which Kafka makes up
	}
	return &kmsg.CreateTopicsRequest{Version: version, TimeoutMillis: 30000, ValidateOnly: validateOnly,
		Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1}}}
}

func commitOffsets(group, topic string) kmsg.Request {
	return &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}}}}
}

func deleteRecordsOf(topic string) kmsg.Request {
	return &kmsg.DeleteRecordsRequest{Version: 2, TimeoutMillis: 30000, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{}}}}}
}

func initProducer(id *string) kmsg.Request {
	return &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: id, TransactionTimeoutMillis: 900_000, ProducerID: -1, ProducerEpoch: -1}
}

func consumerJoins(group string) kmsg.Request {
	return &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: group, MemberID: "m", RebalanceTimeoutMillis: 900_000,
		SubscribedTopicNames: []string{"xt"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
}

func fetchFrom(version int16, topic string, id [16]byte, replica int32) kmsg.Request {
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	req.Version, req.SessionEpoch, req.ReplicaID, p.PartitionMaxBytes = version, -1, replica, 1
	if version >= 15 {
		req.ReplicaState.ID = replica
	}
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return req
}

func produceTo(topic string, id *string, transactional bool) kmsg.Request {
	record := (&kmsg.Record{Length: 6}).AppendTo(nil)
	b := kmsg.RecordBatch{Length: int32(49 + len(record)), Magic: 2, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: record}
	if transactional {
		b.Attributes, b.ProducerID, b.ProducerEpoch, b.FirstSequence = 1<<4, 1<<40, 0, 0
	}
	records := b.AppendTo(nil)
	binary.BigEndian.PutUint32(records[17:], crc32.Checksum(records[21:], crc32.MakeTable(crc32.Castagnoli)))
	return &kmsg.ProduceRequest{Version: 9, TransactionID: id, Acks: -1, TimeoutMillis: 30000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}}}}}
}
