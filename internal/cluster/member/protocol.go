package member

// What brokers of a cluster and the command agree on within Kafka's protocol.
const (
	// MetadataTopic stands for the Raft log. To assign its partition to one node moves the lead.
	MetadataTopic = "__cluster_metadata"
	// StatusTag is a tagged field of DescribeQuorum. If the request has it, the response has a
	// cluster.Status in it, as JSON.
	StatusTag = 10_000
	// OutdatedTag is an empty tagged field of Metadata. If the request has it, a node without a leader describes
	// the topics that it has, even if no leader has confirmed it since its start.
	OutdatedTag = 10_000
	// RoleTag is a tagged field of AddRaftVoter, with RoleStandby or RoleVoter. With a listener, the request adds a node
	// in that role. Without one, it changes the role of a member.
	RoleTag     = 10_000
	RoleStandby = "standby"
	RoleVoter   = "voter"
	// Feature is the name of the feature level in ApiVersions and UpdateFeatures.
	Feature = "oncelog.cluster.version"
)
