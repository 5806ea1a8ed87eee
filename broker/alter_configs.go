package broker

import (
	"cmp"
	"fmt"
	"maps"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/clientlog"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// configResource is something that has configurations.
type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

// alteration is a change of the configurations of one resource.
type alteration struct {
	configResource
	replace    bool // what the operations do not set is deleted
	operations []kmsg.IncrementalAlterConfigsRequestResourceConfig
}

// operationsLoggedMax is more than a resource has configurations. A request can delete any number of unknown ones.
const operationsLoggedMax = 50

// String describes the change for the log. No configuration that can be changed is a secret.
func (a *alteration) String() string {
	var parts []string
	for i, x := range a.operations {
		if i == operationsLoggedMax {
			parts = append(parts, fmt.Sprintf("and %d more", len(a.operations)-i))
			break
		}
		if part := strings.ToLower(x.Op.String()) + " " + x.Name; x.Op == kmsg.IncrementalAlterConfigOpDelete {
			parts = append(parts, clientlog.Shorten(part))
		} else {
			parts = append(parts, clientlog.Shorten(part+"="+*x.Value))
		}
	}
	if a.replace {
		parts = append(parts, "delete all others")
	}
	return strings.Join(parts, "; ")
}

// alterConfigs answers AlterConfigs, which replaces everything that was set.
func alterConfigs(c *call, req *kmsg.AlterConfigsRequest) *kmsg.AlterConfigsResponse {
	list := make([]alteration, len(req.Resources))
	for i, r := range req.Resources {
		list[i] = alteration{configResource: configResource{r.ResourceType, r.ResourceName}, replace: true}
		for _, x := range r.Configs {
			list[i].operations = append(list[i].operations, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: x.Name, Op: kmsg.IncrementalAlterConfigOpSet, Value: x.Value})
		}
	}
	resp := kmsg.NewPtrAlterConfigsResponse()
	for i, err := range c.alterAll(list, req.ValidateOnly) {
		resp.Resources = append(resp.Resources, kmsg.AlterConfigsResponseResource{
			ResourceType: list[i].kind, ResourceName: list[i].name, ErrorCode: refusal.CodeOf(err),
			ErrorMessage: message(err)})
	}
	return resp
}

// incrementalAlterConfigs answers IncrementalAlterConfigs, which changes single configurations.
func incrementalAlterConfigs(c *call, req *kmsg.IncrementalAlterConfigsRequest) *kmsg.IncrementalAlterConfigsResponse {
	list := make([]alteration, len(req.Resources))
	for i, r := range req.Resources {
		list[i] = alteration{configResource: configResource{r.ResourceType, r.ResourceName}, operations: r.Configs}
	}
	resp := kmsg.NewPtrIncrementalAlterConfigsResponse()
	for i, err := range c.alterAll(list, req.ValidateOnly) {
		resp.Resources = append(resp.Resources, kmsg.IncrementalAlterConfigsResponseResource{
			ResourceType: list[i].kind, ResourceName: list[i].name, ErrorCode: refusal.CodeOf(err),
			ErrorMessage: message(err)})
	}
	return resp
}

// alterAll makes changes, or only checks whether they are possible, and returns the error of each.
func (c *call) alterAll(list []alteration, validateOnly bool) []error {
	named := map[configResource]int{}
	for _, a := range list {
		named[a.configResource]++
	}
	errs := make([]error, len(list))
	for i := range list {
		if named[list[i].configResource] > 1 {
			errs[i] = refusal.New(errorcode.InvalidRequest, "the request has the resource twice")
		} else {
			errs[i] = c.alter(&list[i], validateOnly)
		}
		if a := &list[i]; !validateOnly && errs[i] == nil { // so its values are there
			kind := configChanged
			if a.kind == kmsg.ConfigResourceTypeBrokerLogger {
				kind = logLevelChanged
			}
			c.audit.logChange(nil, kind, a.kindName(), cmp.Or(a.name, "all"), "change", a.String())
		}
	}
	return errs
}

func (c *call) alter(a *alteration, validateOnly bool) error {
	seen := map[string]bool{}
	for _, x := range a.operations {
		if seen[x.Name] || x.Value == nil && x.Op != kmsg.IncrementalAlterConfigOpDelete {
			return refusal.New(errorcode.InvalidRequest,
				fmt.Sprintf("configuration %.100q is there twice, or has no value", x.Name))
		}
		seen[x.Name] = true
		if x.Name == minInSync && x.Op == kmsg.IncrementalAlterConfigOpSet {
			if err := c.topology.checkInSync(*x.Value); err != nil {
				return err
			}
		}
	}
	if err := c.access.mayConfigs(kmsg.ACLOperationAlterConfigs, a.configResource); err != nil {
		return err
	}
	switch a.kind {
	case kmsg.ConfigResourceTypeTopic:
		return c.alterTopic(a, validateOnly)
	case kmsg.ConfigResourceTypeBroker:
		return c.alterBroker(a, validateOnly)
	case kmsg.ConfigResourceTypeBrokerLogger:
		return c.levels.alter(c.ctx, a, validateOnly)
	case resourceGroup:
		return c.groupConfigs.alter(c.ctx, a, validateOnly)
	}
	return errNoConfigs(a.kind)
}

func errNoConfigs(kind kmsg.ConfigResourceType) error {
	return refusal.New(errorcode.InvalidRequest,
		fmt.Sprintf("only topics, groups, brokers and their loggers have configurations here, not %s", kind))
}

// kindName returns the type of the resource, for the log.
func (r configResource) kindName() string {
	if r.kind == resourceGroup {
		return "group"
	}
	return strings.ToLower(r.kind.String())
}

func (c *call) alterTopic(a *alteration, validateOnly bool) error {
	if a.name == "" {
		return refusal.New(errorcode.InvalidRequest,
			"the topic has no name; the defaults of topics are configurations of the broker")
	}
	if err := oncelog.CheckTopicName(a.name); err != nil {
		return err
	}
	change := func(s *topicconfig.Settings) error {
		d := c.defaults()
		texts, err := a.apply(s.Configs, topicconfig.Find, func(k *topicconfig.Key) string { return s.Values(k, d)[0].Text })
		if err != nil {
			return err
		}
		return c.replaceConfigs(s, texts, c.heldTimerConfigs(a.name, s))
	}
	info, absent := c.store.Topic(a.name)
	if absent == nil && !validateOnly {
		return c.noteLimit(c.changeSettings(c.ctx, a.name, change), "topic", a.name)
	}
	s := settingsOf(&info)
	if err := change(&s); err != nil { // as in Kafka, a wrong value is named before a missing topic
		return err
	}
	if err := c.checkSettings(a.name, info.Config, &s); err != nil {
		return err
	}
	return absent
}

// errNotDynamic refuses a property that cannot be changed, and names the one that can in its place.
func errNotDynamic(name string) error {
	inMillis := strings.NewReplacer(".hours", ".ms", ".minutes", ".ms").Replace(name)
	if k := cmp.Or(topicconfig.Find(name), topicconfig.FindOfBroker(inMillis)); k != nil && k.Broker != "" {
		return refusal.New(errorcode.InvalidConfig,
			fmt.Sprintf("%q cannot be changed for a broker that runs: set %s", name, k.Broker))
	}
	return refusal.New(errorcode.InvalidConfig,
		fmt.Sprintf("%.100q is unknown, or set when the broker starts; "+
			"only defaults of topics can be changed while it runs", name))
}

// alterBroker changes the dynamic defaults of topics: those of the broker, or without a name those
// of all brokers.
func (c *call) alterBroker(a *alteration, validateOnly bool) error {
	if err := c.topology.checkBroker(a.name); err != nil {
		return err
	}
	for _, x := range a.operations {
		if topicconfig.FindOfBroker(x.Name) == nil && x.Op != kmsg.IncrementalAlterConfigOpDelete {
			return errNotDynamic(x.Name)
		}
	}
	change := func(all *oncelog.TopicDefaults) error {
		d, layer := (*topicconfig.Defaults)(all), &all.Node
		if a.name == "" {
			d, layer = &topicconfig.Defaults{Cluster: all.Cluster}, &all.Cluster
		}
		texts, err := a.apply(*layer, topicconfig.FindOfBroker, func(k *topicconfig.Key) string { return d.Values(k)[0].Text })
		if err == nil {
			*layer, err = topicconfig.Parse(texts)
		}
		return err
	}
	if validateOnly {
		return change(new(owner.Inside(c.store).TopicDefaults()))
	}
	return owner.Inside(c.store).ChangeTopicDefaults(c.ctx, change)
}

// apply returns what is set after the change, by the names of keys; the values are not checked yet.
// find returns the key for a name in the request, and present the value that is in effect.
func (a *alteration) apply(set map[string]string, find func(string) *topicconfig.Key, present func(*topicconfig.Key) string) (map[string]string, error) {
	next := map[string]string{}
	if !a.replace {
		maps.Copy(next, set)
	}
	for _, x := range a.operations {
		k := find(x.Name)
		switch {
		case x.Op < kmsg.IncrementalAlterConfigOpSet || x.Op > kmsg.IncrementalAlterConfigOpSubtract:
			return nil, fmt.Errorf("configuration %.100q: there is no operation %d", x.Name, x.Op)
		case k == nil && x.Op == kmsg.IncrementalAlterConfigOpDelete: // it is not set
		case k == nil:
			return nil, refusal.New(errorcode.InvalidConfig,
				fmt.Sprintf("there is no %s configuration %.100q", a.kindName(), x.Name))
		case x.Op == kmsg.IncrementalAlterConfigOpSet:
			next[k.Name] = *x.Value
		case x.Op == kmsg.IncrementalAlterConfigOpDelete:
			delete(next, k.Name)
		case k.Kind != topicconfig.List:
			return nil, fmt.Errorf("%w: %s is not a list", oncelog.ErrInvalidConfig, x.Name)
		case x.Op == kmsg.IncrementalAlterConfigOpAppend:
			next[k.Name] = topicconfig.Append(present(k), *x.Value)
		default:
			next[k.Name] = topicconfig.Subtract(present(k), *x.Value)
		}
	}
	return next, nil
}
