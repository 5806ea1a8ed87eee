package takeover

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// Report logs what was taken, and what is not known. The topics and defaults are those after the
// plan was applied. All lines are warnings, because an operator has to see them.
func (p *Plan) Report(logger *slog.Logger, topics []catalog.TopicInfo, d *topicconfig.Defaults) {
	if c := p.taken; c != nil {
		logger.Warn("took over the Kafka node", "node.id", p.Properties[kraft.NodeProperty], "access_rules", len(c.Rules), "users", some(c.Users()),
			"defaults_of_node", pairs(d.Node), "defaults_of_cluster", pairs(d.Cluster))
	}
	if len(p.Settings) > 0 {
		var list []string
		for _, name := range slices.Sorted(maps.Keys(p.Settings)) {
			list = append(list, name+" ("+pairs(p.Settings[name].Configs)+")")
		}
		logger.Warn("took over the configurations of Kafka's topics", "count", len(list), "topics", some(list))
	}
	for _, name := range slices.Sorted(maps.Keys(p.added)) {
		logger.Warn("took over Kafka's "+name, "count", p.added[name])
	}
	for _, name := range p.outdated {
		logger.Warn("Kafka's metadata has other " + name + " than those that were taken over, and these have no effect. " +
			"Start once with oncelog.take.over=force to add what is new, and repeat the other changes here")
	}
	if len(p.left) > 0 {
		logger.Warn("some of Kafka's configurations are not possible here, and were not taken over", "configurations", some(p.left))
	}
	if p.changed {
		logger.Warn("Kafka has changed ACLs, users or defaults of topics since they were taken over, and these changes have no effect. " +
			"Start once with oncelog.take.over=force to add what is new, and repeat the other changes here")
	}
	if p.unread != nil {
		logger.Warn("Kafka's metadata cannot be read, so its topic configurations, ACLs and users are not known. "+
			"Name the directory that has "+kraft.Dir+" in metadata.log.dir and start again. "+
			"oncelog.take.over=force accepts a torn end, and oncelog.take.over=never does without the metadata", "error", p.unread)
	}
	if c := p.withheld; c != nil {
		logger.Warn("Kafka's metadata was not taken over, because the directory was in use before: its topic configurations, ACLs and users have no effect. "+
			"Start with oncelog.take.over=force to take it, or with oncelog.take.over=never", "access_rules", len(c.Rules), "users", len(c.Users()))
	}
	reportUnknown(logger, topics, d)
}

// reportUnknown logs the topics that keep records because their configuration is not known.
func reportUnknown(logger *slog.Logger, topics []catalog.TopicInfo, d *topicconfig.Defaults) {
	guessed := map[topicconfig.Origin][]string{}
	for _, t := range topics {
		if s := topicconfig.Of(&t); s.Guessed(d) {
			guessed[s.Origin] = append(guessed[s.Origin], t.Name)
		}
	}
	if list := guessed[topicconfig.Unknown]; len(list) > 0 {
		logger.Warn("the configuration of some topics is unknown, so they keep their records. "+
			"Set cleanup.policy and retention.ms for each, or supply Kafka's metadata (metadata.log.dir, oncelog.take.over=force)", "topics", some(list))
	}
	if list := guessed[topicconfig.Moved]; len(list) > 0 {
		logger.Warn("the defaults of the Kafka node are unknown, so the topics that follow them keep their records. "+
			"Start with its server.properties and node.id, or with log.cleanup.policy and log.retention.ms, which a cluster needs", "topics", some(list))
	}
}

// namedMax is how many elements of a list are logged.
const namedMax = 100

func some(list []string) string {
	if more := len(list) - namedMax; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(list[:namedMax], ", "), more)
	}
	return strings.Join(list, ", ")
}

func pairs(values map[string]string) string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		list = append(list, name+"="+values[name])
	}
	return strings.Join(list, " ")
}
