package broker

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// describeConfigs answers DescribeConfigs.
func describeConfigs(c *call, req *kmsg.DescribeConfigsRequest) *kmsg.DescribeConfigsResponse {
	resp := kmsg.NewPtrDescribeConfigsResponse()
	strange := slices.ContainsFunc(req.Resources, func(r kmsg.DescribeConfigsRequestResource) bool {
		return !slices.Contains(configResources, int8(r.ResourceType))
	})
	for _, r := range req.Resources {
		a := kmsg.NewDescribeConfigsResponseResource()
		a.ResourceType, a.ResourceName = r.ResourceType, r.ResourceName
		values, err := c.configsOf(configResource{r.ResourceType, r.ResourceName})
		if strange { // Kafka refuses the whole request
			values, err = nil, refusal.New(errorcode.InvalidRequest, "the request has a resource of an unknown type")
		}
		a.ErrorCode, a.ErrorMessage = refusal.CodeOf(err), message(err)
		for _, v := range values {
			if len(r.ConfigNames) == 0 || slices.Contains(r.ConfigNames, v.name) {
				a.Configs = append(a.Configs, v.describe(req.IncludeSynonyms, req.IncludeDocumentation))
			}
		}
		resp.Resources = append(resp.Resources, a)
		if !c.memory.affords(&resp.Resources[len(resp.Resources)-1]) {
			break
		}
	}
	return resp
}

// Sources of values besides those of topics.
const (
	fromLogger topicconfig.Source = 6
	fromGroup  topicconfig.Source = 8
)

// configValue is a configuration of a resource.
type configValue struct {
	name   string
	key    *topicconfig.Key
	values []topicconfig.Value // the first one is in effect
	fixed  bool                // clients cannot change it
}

func (c *call) configsOf(r configResource) ([]configValue, error) {
	if err := c.access.mayConfigs(kmsg.ACLOperationDescribeConfigs, r); err != nil {
		return nil, err
	}
	switch r.kind {
	case kmsg.ConfigResourceTypeTopic:
		info, err := c.topicFor(r.name, false)
		if err != nil {
			return nil, err
		}
		return topicConfigs(new(settingsOf(&info)), c.defaults()), nil
	case kmsg.ConfigResourceTypeBroker:
		if err := c.topology.checkBroker(r.name); err != nil {
			return nil, err
		}
		if r.name == "" {
			return clusterConfigs(c.defaults()), nil
		}
		if err := c.endpoints().checkAsked(r.name); err != nil {
			return nil, err
		}
		return c.brokerConfigs(), nil
	case kmsg.ConfigResourceTypeBrokerLogger:
		return c.levels.describe(r.name, c.endpoints())
	case resourceGroup:
		return c.groupConfigs.describe(r.name)
	}
	return nil, errNoConfigs(r.kind)
}

// namesBroker reports whether a resource is the configuration or the log level of one broker.
func namesBroker(r kmsg.DescribeConfigsRequestResource) bool {
	return r.ResourceName != "" && (r.ResourceType == kmsg.ConfigResourceTypeBroker || r.ResourceType == kmsg.ConfigResourceTypeBrokerLogger)
}

// describe returns the configuration as clients get it.
func (v *configValue) describe(synonyms, documentation bool) kmsg.DescribeConfigsResponseResourceConfig {
	a := kmsg.NewDescribeConfigsResponseResourceConfig()
	a.Name, a.Value, a.ConfigType, a.ReadOnly = v.name, &v.values[0].Text, kmsg.ConfigType(v.key.Kind), v.fixed
	a.Source, a.IsDefault = kmsg.ConfigSource(v.values[0].Source), v.values[0].Source == topicconfig.FromStandard
	if v.name == v.key.Name && !v.fixed { // in version 0 everything that a topic does not set is its default
		a.IsDefault = !slices.Contains([]topicconfig.Source{topicconfig.FromTopic, fromLogger, fromGroup}, v.values[0].Source)
	}
	if documentation {
		a.Documentation = v.document()
	}
	for i := 0; synonyms && i < len(v.values); i++ {
		value, name := &v.values[i], v.key.Broker
		if value.Source == topicconfig.FromTopic {
			name = v.name
		}
		if name != "" && !(value.Source == topicconfig.FromStandard && v.key.Derived) {
			a.ConfigSynonyms = append(a.ConfigSynonyms, kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: name, Value: &value.Text, Source: kmsg.ConfigSource(value.Source)})
		}
	}
	return a
}

// topicConfigs returns the configurations of a topic with these settings.
func topicConfigs(s *topicconfig.Settings, d *topicconfig.Defaults) []configValue {
	list := make([]configValue, 0, len(topicconfig.Keys))
	for i := range topicconfig.Keys {
		k := &topicconfig.Keys[i]
		if values := s.Values(k, d); k.Listed() || len(values) > 1 {
			list = append(list, configValue{name: k.Name, key: k, values: values})
		}
	}
	return list
}

// clusterConfigs returns what clients have set for all brokers.
func clusterConfigs(d *topicconfig.Defaults) (list []configValue) {
	for i := range topicconfig.Keys {
		k := &topicconfig.Keys[i]
		if text, set := d.Cluster[k.Name]; set {
			list = append(list, configValue{name: k.Broker, key: k, values: []topicconfig.Value{{Text: text, Source: topicconfig.FromCluster}}})
		}
	}
	return list
}

// brokerConfigs returns what clients look up about a broker, by Kafka's names.
func (c *call) brokerConfigs() (list []configValue) {
	o, d, asked := c.options, c.defaults(), c.endpoints().origin()
	for i := range topicconfig.Keys {
		k := &topicconfig.Keys[i]
		if values := d.Values(k); k.Broker != "" && (k.Listed() || len(values) > 1) {
			list = append(list, configValue{name: k.Broker, key: k, values: values})
		}
	}
	add := func(name string, kind topicconfig.Kind, standard, value string) {
		k := &topicconfig.Key{Name: name, Broker: name, Kind: kind, Standard: standard, Derived: standard == ""}
		var given topicconfig.Defaults
		if value != standard {
			given.Static = map[string]string{name: value}
		}
		list = append(list, configValue{name: name, key: k, values: given.Values(k), fixed: true})
	}
	add("advertised.listeners", topicconfig.List, "", asked.Protocol+"://"+c.endpoints().address(asked.node).String())
	add("auto.create.topics.enable", topicconfig.Bool, "true", strconv.FormatBool(o.AutoCreateTopics))
	add("broker.id", topicconfig.Int, "-1", strconv.Itoa(int(asked.node)))
	if at, _ := c.endpoints().endpoint(asked.node); at.Rack != nil {
		add("broker.rack", topicconfig.String, "", *at.Rack)
	}
	add("default.replication.factor", topicconfig.Int, "1", strconv.Itoa(c.topology.defaultFactor()))
	add("delete.topic.enable", topicconfig.Bool, "true", strconv.FormatBool(!o.KeepTopics))
	add("log.dirs", topicconfig.String, "", asked.Dir)
	add("node.id", topicconfig.Int, "", strconv.Itoa(int(asked.node)))
	add("num.partitions", topicconfig.Int, "1", strconv.Itoa(o.Partitions))
	add("offset.metadata.max.bytes", topicconfig.Int, "4096", "4096")
	if tier := &o.Store.Tier; tier.Bucket != nil {
		add("remote.log.storage.system.enable", topicconfig.Bool, "false", "true")
		add("remote.log.manager.task.interval.ms", topicconfig.Long, "30000",
			strconv.FormatInt(cmp.Or(tier.Interval.Milliseconds(), 30_000), 10))
		add("remote.log.manager.copy.max.bytes.per.second", topicconfig.Long, "9223372036854775807",
			strconv.FormatInt(cmp.Or(tier.UploadBytesPerSecond, math.MaxInt64), 10))
	}
	add("socket.request.max.bytes", topicconfig.Int, "104857600", strconv.Itoa(o.RequestBytesMax))
	add("transaction.max.timeout.ms", topicconfig.Int, "900000", strconv.FormatInt(cmp.Or(o.Store.Transactions.TimeoutMax.Milliseconds(), 900_000), 10))
	slices.SortFunc(list, func(a, b configValue) int { return strings.Compare(a.name, b.name) })
	return list
}

// describeConfigsRoute does not forward a request about one broker, because only that node knows its properties.
var describeConfigsRoute routeFunc = func(req kmsg.Request) route {
	if slices.ContainsFunc(req.(*kmsg.DescribeConfigsRequest).Resources, namesBroker) {
		return ofUsers
	}
	return fromController
}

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
