package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// DeclaredTopic is a topic that the broker makes if it is missing.
type DeclaredTopic struct {
	Name       string
	Partitions int               // 0: Options.Partitions
	Configs    map[string]string // by Kafka's names, such as "cleanup.policy"
}

// checkDeclared returns an ErrInvalidOptions if a declared topic can never be made.
func (o *Options) checkDeclared() error {
	seen := map[string]bool{}
	for _, t := range o.Declared {
		same := strings.ReplaceAll(t.Name, ".", "_")
		err := cmp.Or(oncelog.CheckTopicName(t.Name), new(topicconfig.Settings).Replace(t.Configs, &topicconfig.Defaults{}))
		switch {
		case err != nil:
		case t.Name == member.MetadataTopic || oncelog.TopicPartition{Topic: t.Name}.Internal():
			err = errors.New("the name is reserved")
		case t.Partitions < 0 || t.Partitions > newPartitionsMax:
			err = fmt.Errorf("it has %d partitions, want 1 to %d", t.Partitions, newPartitionsMax)
		case seen[same]:
			err = errors.New("it is there twice; '.' and '_' count as one")
		}
		if err != nil {
			return fmt.Errorf("%w: topic %.100q: %w", oncelog.ErrInvalidOptions, t.Name, err)
		}
		seen[same] = true
	}
	return nil
}

// declare makes the declared topics that are missing. A topic that cannot be made is logged, and does
// not keep the others from being served: on a full disk clients have to be able to delete.
func (r *role) declare(ctx context.Context) {
	for _, t := range r.options.Declared {
		if err := r.declareOne(ctx, &t); err != nil && ctx.Err() == nil {
			r.logger.Error("a declared topic cannot be made", "topic", t.Name, "error", err)
		}
	}
}

func (r *role) declareOne(ctx context.Context, t *DeclaredTopic) error {
	s := topicconfig.Settings{Placement: topicconfig.Placement{Factor: r.topology.defaultFactor()}}
	if err := s.Replace(t.Configs, r.defaults()); err != nil {
		return err
	}
	if info, err := r.store.Topic(t.Name); err == nil {
		has, differs := settingsOf(&info), t.Partitions != 0 && t.Partitions != len(info.Partitions)
		for name, value := range s.Configs {
			differs = differs || has.Values(topicconfig.Find(name), r.defaults())[0].Text != value
		}
		if differs {
			r.logger.Warn("a topic differs from its declaration, and stays as it is", "topic", t.Name, "partitions", len(info.Partitions), "configs", has.Configs)
		}
		return nil
	}
	config := topicconfig.Config{Partitions: cmp.Or(t.Partitions, r.options.Partitions)}
	if err := s.Apply(&config, r.defaults()); err != nil {
		return err
	}
	if err := r.store.CreateTopic(ctx, t.Name, oncelog.TopicConfig(config)); err != nil {
		return err
	}
	r.logger.Info("created a topic", "topic", t.Name, "partitions", config.Partitions, configsAttr(&s), "by", "its declaration")
	return nil
}
