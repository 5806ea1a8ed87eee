package broker

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/persisted"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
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

// lowestLevel returns the index of the first level that a logger writes.
func lowestLevel(logger *slog.Logger) (i int) {
	for i < len(levelNames)-1 && !logger.Enabled(context.Background(), levelAt(i)) {
		i++
	}
	return i
}

// logLevels has the log levels that clients have set for the nodes, and applies that of this node.
type logLevels struct {
	topology *topology
	logger   *slog.Logger
	level    *slog.LevelVar // of logger; nil: clients cannot change it
	first    int            // index of the level at the start, in levelNames
	byNode   persisted.Configs
}

// loggingNode returns the node whose log a broker writes to. Virtual brokers share one.
func (t *topology) loggingNode(broker string) (string, error) {
	if broker == "" {
		return "", refusal.New(errorcode.InvalidRequest, "a log level is that of one broker: name its id")
	}
	if err := t.checkBroker(broker); err != nil {
		return "", err
	}
	if t.cluster == nil {
		return strconv.Itoa(int(t.node())), nil
	}
	id, err := strconv.Atoi(broker)
	return strconv.Itoa(id), err
}

// describe returns the log level of a broker. Without a stored one it is the level with which
// this node has started.
func (l *logLevels) describe(broker string, asked endpoints) ([]configValue, error) {
	node, err := l.topology.loggingNode(broker)
	if err != nil {
		return nil, err
	}
	level, set := l.byNode.Of(node)[rootLogger]
	if !set {
		if err := asked.checkAsked(node); err != nil {
			return nil, err
		}
		level = levelNames[l.first]
	}
	values := []topicconfig.Value{{Text: level, Source: fromLogger}}
	return []configValue{{name: rootLogger, key: &topicconfig.Key{Name: rootLogger}, values: values}}, nil
}

// alter sets the log level of a broker. Unlike in Kafka it is stored, so it can be deleted too.
func (l *logLevels) alter(ctx context.Context, a *alteration, validateOnly bool) error {
	node, err := l.topology.loggingNode(a.name)
	switch {
	case err != nil:
		return err
	case a.replace:
		return refusal.New(errorcode.InvalidRequest, "only IncrementalAlterConfigs changes log levels")
	case l.level == nil:
		return refusal.New(errorcode.InvalidRequest,
			"the program that runs this broker does not let clients change its log level")
	}
	err = l.byNode.Change(ctx, node, validateOnly, func(set map[string]string) (map[string]string, error) {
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
	l.apply()
	return err
}

// apply gives the log of this node its stored level, or the one that it has started with.
func (l *logLevels) apply() {
	if l.level == nil {
		return
	}
	l.byNode.Apply(strconv.Itoa(int(l.topology.node())), func(set map[string]string) {
		i := slices.Index(levelNames, set[rootLogger])
		byClient := i >= 0
		if !byClient {
			i = l.first
		}
		if i != lowestLevel(l.logger) {
			l.logger.Log(context.Background(), max(slog.LevelInfo, l.level.Level()), "the log level changes",
				"to", levelNames[i], "set_by_client", byClient)
			l.level.Set(levelAt(i))
		}
	})
}
