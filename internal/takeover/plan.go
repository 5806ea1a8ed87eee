// Package takeover decides what a store takes from the metadata of the Kafka node that had its
// directory, and reports it. It changes nothing: the store applies a Plan in one step.
package takeover

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/internal/catalog"
	"github.com/oncelog/oncelog/internal/kraft"
	"github.com/oncelog/oncelog/internal/topicconfig"
)

// Mode is oncelog.TakeOver.
type Mode int

// The modes.
const (
	Auto Mode = iota
	Force
	Never
)

// Plan is what a store takes over.
type Plan struct {
	Defaults   topicconfig.Defaults            // Prepare adds Kafka's dynamic ones
	Settings   map[string]topicconfig.Settings // by topic
	Properties map[string]string               // of the store

	taken    *kraft.Cluster // if it is taken for the first time
	withheld *kraft.Cluster // if it is not taken, because the directory was in use before
	unread   error          // why the metadata that should be taken cannot be
	left     []string       // configurations that are not possible here
}

// Prepare reads the metadata, if the state of the directory and the mode call for that.
func (p *Plan) Prepare(c *catalog.Catalog, mode Mode) error {
	p.Settings, p.Properties = map[string]topicconfig.Settings{}, map[string]string{}
	state, topics := c.StoredProperty(kraft.StateProperty), c.Topics()
	topics = slices.DeleteFunc(topics, func(t catalog.TopicInfo) bool { return topicconfig.Of(&t).Origin != topicconfig.Unknown })
	switch {
	case mode == Never && (state == kraft.Pending || state == kraft.Withheld):
		p.Properties[kraft.StateProperty] = kraft.Ignored
		return nil
	case mode == Never, mode == Auto && (state == kraft.Taken || state == kraft.Ignored):
		return nil
	case state == kraft.Taken && len(topics) == 0, state == "" && !c.FromKafka():
		return nil
	}
	cluster, err := c.Cluster(mode == Force)
	if mode == Auto && state != kraft.Pending { // without metadata, Report only names the topics that are not known
		if p.withheld = cluster; err == nil && len(cluster.Rules) > 0 {
			p.Properties[kraft.StateProperty] = kraft.Withheld
		}
		return nil
	}
	if err == nil && state != kraft.Taken {
		err = p.takeNode(c, cluster)
	}
	if err != nil && mode == Force {
		return fmt.Errorf("take over Kafka's metadata: %w", err)
	}
	if p.unread = err; err == nil {
		p.takeTopics(topics, cluster)
	}
	return nil
}

// takeNode takes all but the topics. After an error the plan is unchanged.
func (p *Plan) takeNode(c *catalog.Catalog, cluster *kraft.Cluster) error {
	node, err := c.Property(kraft.NodeProperty)
	if err != nil {
		return err
	}
	id, err := c.Property(kraft.ClusterProperty)
	if err != nil {
		return err
	}
	ofCluster, left, err := topicconfig.OfBroker(cluster.Brokers[""])
	if err != nil {
		return err
	}
	var ofNode map[string]string
	for _, name := range slices.Sorted(maps.Keys(cluster.Brokers)) {
		if name == "" || len(cluster.Brokers[name]) == 0 || node != "" && name != node {
			continue
		}
		if node == "" {
			return errors.New("brokers have configurations of their own, and no meta.properties says which one this is")
		}
		var more []string
		if ofNode, more, err = topicconfig.OfBroker(cluster.Brokers[name]); err != nil {
			return err
		}
		left = append(left, more...)
	}
	access, err := json.Marshal(cluster.Access)
	if err != nil {
		return err
	}
	p.Properties = map[string]string{kraft.StateProperty: kraft.Taken, kraft.NodeProperty: node, kraft.ClusterProperty: id}
	if len(cluster.Rules)+len(cluster.Credentials) > 0 {
		p.Properties[kraft.AccessProperty] = string(access)
	}
	p.Defaults.Node, p.Defaults.Cluster = merged(ofNode, p.Defaults.Node), merged(ofCluster, p.Defaults.Cluster)
	p.taken, p.left = cluster, append(left, cluster.Others...)
	return nil
}

// merged returns the values of Kafka, replaced by those that were set here.
func merged(kafka, here map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, kafka)
	maps.Copy(all, here)
	return all
}

// takeTopics takes the configurations of those topics that the cluster has with the same id: a
// topic of the same name may be an earlier or a later one.
func (p *Plan) takeTopics(topics []catalog.TopicInfo, cluster *kraft.Cluster) {
	for _, t := range topics {
		theirs, found := cluster.Topics[t.ID]
		if !found || theirs.Name != t.Name {
			continue
		}
		s := topicconfig.Of(&t)
		for _, name := range s.Move(theirs.Configs) {
			p.left = append(p.left, name+" of "+t.Name)
		}
		p.Settings[t.Name] = s
	}
}
