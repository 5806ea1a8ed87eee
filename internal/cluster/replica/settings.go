package replica

import (
	"cmp"
	"strconv"
	"time"

	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
	"github.com/oncelog/oncelog/log"
)

// deletingKeys are the defaults of topics that decide which records are deleted.
var deletingKeys = []string{"cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms"}

// DeletingSettings returns the options of this node that decide what is deleted, with the values that are
// in effect. They are not replicated, and those of the leader apply to all nodes. The names are those of
// Kafka's broker properties where there is one.
func (d *Dir) DeletingSettings() map[string]string {
	o := &d.options
	ms := func(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }
	offsetsRetention := "unlimited"
	if o.OffsetsRetention > 0 {
		offsetsRetention = strconv.FormatFloat(o.OffsetsRetention.Minutes(), 'f', -1, 64)
	}
	settings := map[string]string{
		"offsets.retention.minutes":      offsetsRetention,
		"producer.id.expiration.ms":      ms(cmp.Or(o.ProducerExpiration, log.DefaultProducerExpiration)),
		"transactional.id.expiration.ms": ms(cmp.Or(o.Transactions.Expiration, statetopic.IDExpirationDefault)),
		"ProducersMax":                   strconv.Itoa(o.ProducersMax),
	}
	if o.Kafka == nil {
		return settings
	}
	settings["Kafka.DefaultsComplete"] = strconv.FormatBool(o.Kafka.DefaultsComplete)
	given, _ := topicconfig.Parse(o.Kafka.Defaults) // opening the store reports invalid defaults
	for _, name := range deletingKeys {
		key := topicconfig.Find(name)
		value, found := given[name]
		if !found {
			value = key.Standard
		}
		settings[key.Broker] = value
	}
	return settings
}
