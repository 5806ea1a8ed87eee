package kraft

// StateProperty is the property of a store that says what became of the metadata of the Kafka node
// that had the directory. It is missing if there was no such node, or if the directory was in use
// before this was recorded.
const StateProperty = "kafka.metadata"

// Values of StateProperty.
const (
	Pending  = "pending"  // it is taken as soon as it can be read
	Withheld = "withheld" // it has access rules, but the directory was in use before
	Taken    = "taken"
	Ignored  = "ignored"
)

// TakenProperty is the property of a store that identifies the metadata that was taken, so that later
// changes by Kafka are noticed.
const TakenProperty = "kafka.taken"

// AccessProperty is the property of a store with the JSON of an Access, from the time it is taken
// until a broker has added it to its own rules and users.
const AccessProperty = "kafka.access"

// QuotasProperty is the property of a store with the JSON of a list of Quota, from the time it is taken
// until a broker has added it to its own quotas.
const QuotasProperty = "kafka.quotas"

// GroupsProperty is the property of a store with the JSON of Cluster.Groups, from the time it is taken
// until a broker has added it to its own group configurations.
const GroupsProperty = "kafka.groups"

// IsHandOver reports whether a property exists only until a broker has replaced it by one of its own.
func IsHandOver(property string) bool {
	return property == AccessProperty || property == QuotasProperty || property == GroupsProperty
}

// AccessLostProperty marks a store whose manifest a repair has made anew, until a broker has reported
// that its access rules and users are lost.
const AccessLostProperty = "access.lost"

// Properties of a store that identify the node. They have the same names in meta.properties.
const (
	NodeProperty    = "node.id"
	ClusterProperty = "cluster.id"
)
