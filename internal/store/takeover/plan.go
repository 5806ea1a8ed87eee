// Package takeover decides what a store takes from the metadata of the Kafka node that had its
// directory, and reports it. It changes nothing: the store applies a Plan in one step.
package takeover

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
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
	changed  bool           // Kafka has changed rules, users or defaults since they were taken
	added    map[string]int // how many are taken, by the name of the addition
	outdated []string       // names of the additions that Kafka has changed since they were taken
	unread   error          // why the metadata that should be taken cannot be
	left     []string       // configurations that are not possible here
}

// Store is what a plan reads of a data directory. catalog.Catalog implements it, and describes the methods.
type Store interface {
	Topics() []catalog.TopicInfo
	Property(name string) (string, error)
	StoredProperty(name string) string
	FromKafka() bool
	Cluster(tornEnd bool) (*kraft.Cluster, error)
}

// IsNode reports whether the directory has this node id, or none. A damaged meta.properties confirms
// no id.
func IsNode(c Store, id int) bool {
	node, err := c.Property(kraft.NodeProperty)
	return err == nil && (node == "" || node == strconv.Itoa(id))
}

// Prepare reads the metadata, if the state of the directory and the mode call for that.
func (p *Plan) Prepare(c Store, mode Mode) error {
	p.Settings, p.Properties, p.added = map[string]topicconfig.Settings{}, map[string]string{}, map[string]int{}
	state, topics := c.StoredProperty(kraft.StateProperty), c.Topics()
	topics = slices.DeleteFunc(topics, func(t catalog.TopicInfo) bool { return topicconfig.Of(&t).Origin != topicconfig.Unknown })
	switch {
	case mode == Never && (state == kraft.Pending || state == kraft.Withheld):
		p.Properties[kraft.StateProperty] = kraft.Ignored
		return nil
	case mode == Never, mode == Auto && state == kraft.Ignored, state == "" && !c.FromKafka():
		return nil
	}
	cluster, err := c.Cluster(mode == Force)
	switch {
	case state == kraft.Taken && err != nil && (mode == Auto || len(topics) == 0): // the metadata may be removed
		return nil
	case err != nil && mode == Auto && state != kraft.Pending: // Report names the topics that are not known
		return nil
	case err != nil:
	case state == kraft.Taken:
		if err = p.takeChanges(c, cluster, mode); err != nil || mode == Auto {
			return err
		}
	case mode == Auto && state != kraft.Pending:
		if p.withheld = cluster; len(cluster.Rules) > 0 {
			p.Properties[kraft.StateProperty] = kraft.Withheld
		}
		return nil
	default:
		err = p.takeNode(c, cluster)
	}
	if err != nil && mode == Force {
		return fmt.Errorf("take over Kafka's metadata: %w", err)
	}
	if p.unread = err; err == nil {
		for _, t := range topics {
			p.takeTopic(&t, topicconfig.Of(&t), cluster)
		}
	}
	return nil
}

// takeNode takes all but the topics. After an error the plan is unchanged.
func (p *Plan) takeNode(c Store, cluster *kraft.Cluster) error {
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
	if err := p.takeAdditions(additionsOf(cluster)...); err != nil {
		return err
	}
	maps.Copy(p.Properties, map[string]string{kraft.StateProperty: kraft.Taken, kraft.NodeProperty: node, kraft.ClusterProperty: id})
	if len(cluster.Rules)+len(cluster.Credentials) > 0 {
		p.Properties[kraft.AccessProperty] = string(access)
	}
	p.Defaults.Node, p.Defaults.Cluster = merged(ofNode, p.Defaults.Node), merged(ofCluster, p.Defaults.Cluster)
	p.taken, p.left = cluster, append(left, cluster.Others...)
	return p.setMark(markOf(cluster))
}

// merged returns the values of Kafka, replaced by those that were set here.
func merged(kafka, here map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, kafka)
	maps.Copy(all, here)
	return all
}

// takeTopic adds Kafka's configurations to the settings of a topic, if the cluster has it with the
// same id: a topic of the same name may be an earlier or a later one.
func (p *Plan) takeTopic(t *catalog.TopicInfo, s topicconfig.Settings, cluster *kraft.Cluster) {
	theirs, found := cluster.Topics[t.ID]
	if _, taken := p.Settings[t.Name]; taken || !found || theirs.Name != t.Name {
		return
	}
	for _, name := range s.Move(theirs.Configs) {
		p.left = append(p.left, name+" of "+t.Name)
	}
	p.Settings[t.Name] = s
}
