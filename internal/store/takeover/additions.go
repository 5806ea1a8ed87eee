package takeover

import (
	"encoding/json"

	"github.com/oncelog/oncelog/internal/store/kraft"
)

// addition is a kind of Kafka's settings that the store only hands over in a property. A broker adds
// them to its own.
type addition struct {
	name     string // for the log
	property string
	values   any
	count    int
	digest   func(*mark) *string // returns its field of a mark
}

func additionsOf(cluster *kraft.Cluster) []addition {
	return []addition{
		{"quotas", kraft.QuotasProperty, cluster.Quotas, len(cluster.Quotas), func(m *mark) *string { return &m.Quotas }},
		{"group configurations", kraft.GroupsProperty, cluster.Groups, len(cluster.Groups), func(m *mark) *string { return &m.Groups }},
	}
}

// takeAdditions takes those that are not empty. After an error the plan is unchanged.
func (p *Plan) takeAdditions(list ...addition) (err error) {
	texts := make([][]byte, len(list))
	for i, a := range list {
		if texts[i], err = json.Marshal(a.values); err != nil {
			return err
		}
	}
	for i, a := range list {
		if a.count > 0 {
			p.Properties[a.property], p.added[a.name] = string(texts[i]), a.count
		}
	}
	return nil
}
