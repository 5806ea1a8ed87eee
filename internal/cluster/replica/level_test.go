package replica

import (
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
	"github.com/oncelog/oncelog/internal/test/replace"
)

// Release 0.8.0, which supports level 3, does not open a store whose defaults have one of these configurations.
func TestConfigs_NeedFeatureLevel(t *testing.T) {
	for _, name := range []string{"max.decompressed.message.bytes", "remote.copy.lag.bytes", "remote.copy.lag.ms"} {
		run(t, 0, func(c *cluster) {
			n, level := c.add(oncelog.Options{}), 3
			n.lock().Level = func() int { return level }
			s, _ := n.join().lead()
			check(owner.Inside(s).Configure(ctx, oncelog.KafkaOptions{}))
			check(s.CreateTopic(ctx, "old", oncelog.TopicConfig{}))

			configs := map[string]string{name: "1000"}
			var topic oncelog.TopicConfig
			settings := topicconfig.Settings{Configs: configs}
			check(settings.Apply((*topicconfig.Config)(&topic), &topicconfig.Defaults{}))
			changeDefaults := func(change func(*oncelog.TopicDefaults)) error {
				return owner.Inside(s).ChangeTopicDefaults(ctx, func(d *oncelog.TopicDefaults) error {
					change(d)
					return nil
				})
			}
			changeAll := func() []error {
				return []error{
					s.CreateTopic(ctx, "new", topic),
					s.ChangeTopic(ctx, "old", replace.With(topic)),
					changeDefaults(func(d *oncelog.TopicDefaults) { d.Node = configs }),
					changeDefaults(func(d *oncelog.TopicDefaults) { d.Cluster = configs }),
				}
			}
			for _, err := range changeAll() {
				wantError(err, oncelog.ErrFeatureLevel, oncelog.ErrInvalidConfig)
			}
			level = 4
			for _, err := range changeAll() {
				check(err)
			}
		})
	}
}
