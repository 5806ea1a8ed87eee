package broker

import (
	"fmt"
	"log/slog"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/topicconfig"
)

// levelsProperty has the log levels that clients have set, by node.
const levelsProperty = "log.levels"

// rootLogger is the only logger.
const rootLogger = "root"

// levelNames are Kafka's levels. They are as far apart as those of slog.
var levelNames = []string{"TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"}

const levelStep = slog.LevelWarn - slog.LevelInfo

// levelAt returns the level with an index in levelNames.
func levelAt(i int) slog.Level { return slog.LevelDebug + slog.Level(i-1)*levelStep }

// lowestLevel returns the index of the first level that the logger writes.
func (b *Broker) lowestLevel() (i int) {
	for i < len(levelNames)-1 && !b.logger.Enabled(b.running, levelAt(i)) {
		i++
	}
	return i
}

// loggingNode returns the node whose log a broker writes to. Virtual brokers share one.
func (c *call) loggingNode(broker string) (string, error) {
	if broker == "" {
		return "", refusal.New(errorcode.InvalidRequest, "a log level is that of one broker: name its id")
	}
	if err := c.checkBroker(broker); err != nil {
		return "", err
	}
	if c.cluster == nil {
		return strconv.Itoa(int(c.node())), nil
	}
	id, err := strconv.Atoi(broker)
	return strconv.Itoa(id), err
}

// describeLogger returns the log level of a broker. Without a stored one it is the level with which
// this node has started.
func (c *call) describeLogger(broker string) ([]configValue, error) {
	node, err := c.loggingNode(broker)
	if err != nil {
		return nil, err
	}
	level, set := c.levels.Of(node)[rootLogger]
	if !set {
		if err := c.checkAsked(node); err != nil {
			return nil, err
		}
		level = levelNames[c.firstLevel]
	}
	return []configValue{{name: rootLogger, key: &topicconfig.Key{Name: rootLogger}, values: []topicconfig.Value{{Text: level, Source: fromLogger}}}}, nil
}

// alterLogger sets the log level of a broker. Unlike in Kafka it is stored, so it can be deleted too.
func (c *call) alterLogger(a *alteration, validateOnly bool) error {
	node, err := c.loggingNode(a.name)
	switch {
	case err != nil:
		return err
	case a.replace:
		return refusal.New(errorcode.InvalidRequest, "only IncrementalAlterConfigs changes log levels")
	case c.options.LogLevel == nil:
		return refusal.New(errorcode.InvalidRequest,
			"the program that runs this broker does not let clients change its log level")
	}
	err = c.levels.Change(c.ctx, node, validateOnly, func(set map[string]string) (map[string]string, error) {
		for _, x := range a.operations {
			switch {
			case x.Op != kmsg.IncrementalAlterConfigOpSet && x.Op != kmsg.IncrementalAlterConfigOpDelete:
				return nil, refusal.New(errorcode.InvalidRequest, "a log level can only be set and deleted")
			case x.Name != rootLogger:
				return nil, refusal.New(errorcode.InvalidConfig,
					fmt.Sprintf("there is no logger %.100q, only %s", x.Name, rootLogger))
			case x.Op == kmsg.IncrementalAlterConfigOpDelete:
				set = nil
			case !slices.Contains(levelNames, *x.Value):
				return nil, refusal.New(errorcode.InvalidConfig,
					fmt.Sprintf("the level is %.100q, want one of %v", *x.Value, levelNames))
			default:
				set = map[string]string{rootLogger: *x.Value}
			}
		}
		return set, nil
	})
	c.applyLevel()
	return err
}

// applyLevel gives the log of this node its stored level, or the one that it has started with.
func (r *role) applyLevel() {
	if r.options.LogLevel == nil {
		return
	}
	r.levels.Apply(strconv.Itoa(int(r.node())), func(set map[string]string) {
		i := slices.Index(levelNames, set[rootLogger])
		byClient := i >= 0
		if !byClient {
			i = r.firstLevel
		}
		if i != r.lowestLevel() {
			r.logger.Log(r.running, max(slog.LevelInfo, r.options.LogLevel.Level()), "the log level changes",
				"to", levelNames[i], "set_by_client", byClient)
			r.options.LogLevel.Set(levelAt(i))
		}
	})
}
