package takeover

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// mark identifies the metadata that was taken. A directory that went back to Kafka returns with
// later metadata, and the mark shows what Kafka has changed.
type mark struct {
	End    int64             `json:"end"`
	Node   string            `json:"node"`             // a digest of rules, users and configurations of brokers
	Topics map[string]string `json:"topics,omitempty"` // digests of the configurations that are not empty, by topic
	Quotas string            `json:"quotas,omitempty"` // a digest; "": there were none, or the release took none
	Groups string            `json:"groups,omitempty"` // the same for the configurations of groups
}

func markOf(cluster *kraft.Cluster) mark {
	m := mark{End: cluster.End, Node: digest(cluster.Access, cluster.Brokers), Topics: map[string]string{}}
	for _, t := range cluster.Topics {
		if len(t.Configs) > 0 {
			m.Topics[t.Name] = digest(t.Configs)
		}
	}
	for _, q := range cluster.Quotas {
		m.Quotas = digest(m.Quotas, q.String(), fmt.Sprint(q.Value))
	}
	if len(cluster.Groups) > 0 {
		m.Groups = digest(cluster.Groups)
	}
	return m
}

// digest returns a short hash of values without pointers. Package fmt prints maps sorted.
func digest(values ...any) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", values))
	return fmt.Sprintf("%x", sum[:8])
}

func (p *Plan) setMark(m mark) error {
	text, err := json.Marshal(m)
	p.Properties[kraft.TakenProperty] = string(text)
	return err
}

// takeChanges takes what Kafka has changed since the metadata was taken. A topic gets Kafka's
// configuration if Kafka has changed it, since an earlier one may remove records. Everything else
// is only added, and only with Force: the store does not record which settings are Kafka's.
func (p *Plan) takeChanges(c Store, cluster *kraft.Cluster, mode Mode) error {
	var before mark
	text := c.StoredProperty(kraft.TakenProperty)
	if text == "" {
		return nil
	}
	if err := json.Unmarshal([]byte(text), &before); err != nil {
		return fmt.Errorf("read %s of the store: %w", kraft.TakenProperty, err)
	}
	now := markOf(cluster)
	if now.End < before.End || now.End == before.End && now.Node == before.Node && now.Quotas == before.Quotas && now.Groups == before.Groups {
		return nil
	}
	switch {
	case now.Node == before.Node:
	case mode == Force:
		if err := p.takeNode(c, cluster); err != nil {
			return err
		}
	default:
		p.changed, now.Node = true, before.Node
	}
	for _, a := range additionsOf(cluster) {
		switch theirs, taken := a.digest(&now), *a.digest(&before); {
		case *theirs == taken:
		case mode == Force:
			if err := p.takeAdditions(a); err != nil {
				return err
			}
		default:
			p.outdated, *theirs = append(p.outdated, a.name), taken
		}
	}
	for _, t := range c.Topics() {
		s := topicconfig.Of(&t)
		if s.Origin == topicconfig.Moved && now.Topics[t.Name] != before.Topics[t.Name] {
			s.Configs = nil
		} else if s.Origin != topicconfig.Unknown {
			continue
		}
		p.takeTopic(&t, s, cluster)
	}
	return p.setMark(now)
}
