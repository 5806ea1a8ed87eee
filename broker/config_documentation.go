package broker

import "github.com/oncelog/oncelog/internal/store/topicconfig"

// configDocumentation describes the configurations of brokers and groups, for DescribeConfigs.
// Package topicconfig describes those of topics.
var configDocumentation = map[string]string{
	"advertised.listeners":       "Addresses at which clients reach the broker.",
	"auto.create.topics.enable":  "Whether an unknown topic is created on first use.",
	"broker.id":                  "Id of the broker.",
	"broker.rack":                "Rack of the broker.",
	"default.replication.factor": "Replication factor of new topics that do not specify one.",
	"delete.topic.enable":        "Whether topics can be deleted.",
	"log.dirs":                   "The data directory.",
	"node.id":                    "Id of the broker.",
	"num.partitions":             "Partition count of new topics that do not specify one.",
	"offset.metadata.max.bytes":  "Maximum size of the metadata of a committed offset.",
	"socket.request.max.bytes":   "Maximum size of a request.",
	"transaction.max.timeout.ms": "Longest timeout that a transactional producer may ask for.",

	"remote.log.storage.system.enable":             "Whether the broker has a bucket for tiered storage.",
	"remote.log.manager.task.interval.ms":          "How often uploads to the bucket start.",
	"remote.log.manager.copy.max.bytes.per.second": "Rate limit for uploads to the bucket.",

	groupHeartbeat: "Heartbeat interval of members that use the consumer group protocol.",
	groupSession:   "Session timeout of members that use the consumer group protocol.",

	shareHeartbeat:       "Heartbeat interval of the members of a share group.",
	shareSession:         "Session timeout of the members of a share group.",
	shareLock:            "How long a member of a share group may hold a record before it is delivered again.",
	shareDeliveryLimit:   "How often a share group gets a record at most.",
	shareLocksMax:        "Maximum number of records that a share group has in flight in one partition.",
	shareReset:           "Where a share group starts in a new partition: earliest, latest or by_duration:PT1H.",
	shareIsolation:       "Whether a share group gets only committed records (read_committed), or all.",
	shareRenew:           "Whether the members of a share group may renew their locks.",
	shareDeadLetterTopic: "Topic that gets a record for each record that a share group rejects or gives up on.",
	shareDeadLetterCopy:  "Whether a dead letter has the key and the value of its record.",

	rootLogger: "Log level of the broker.",
}

// document returns what a configuration means, and whether it has an effect.
func (v *configValue) document() *string {
	text := configDocumentation[v.key.Name]
	k := topicconfig.Find(v.key.Name)
	if k != nil {
		text = k.Description()
	}
	if text == "" {
		return nil
	}
	if v.name != v.key.Name {
		text = "Default of " + v.key.Name + ". " + text
	}
	if k != nil && k.Ignored() {
		text += " Stored, and without effect here."
	}
	return &text
}
