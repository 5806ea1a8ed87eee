package datadir

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
)

// Change is one step from a manifest to the next: what a caller asked for, after it was validated.
// In a cluster it is an entry, and every node applies it to the same manifest.
type Change struct {
	// Topics are added, or replace those of the same name. One that is new or has more partitions
	// comes alone in an entry. A copy has all such topics in one change, with nothing else.
	Topics     []Topic
	Drop       string            // the topic that is deleted; it comes alone
	Properties map[string]string // "" removes one
	IDs        IDRange           // replaces the reserved producer ids, unless it is zero

	// Committed is set once the quorum has the change. Index is that of its entry, or of the
	// last change in the manifest that is copied. Neither is encoded.
	Committed bool
	Index     uint64
}

// After returns a copy of the manifest with a change.
func (m *Manifest) After(c *Change) *Manifest {
	n := *m
	if c.Drop != "" {
		n = *n.Without(c.Drop)
	}
	if len(c.Properties) > 0 {
		n = *n.WithProperties(c.Properties)
	}
	if len(c.Topics) > 0 {
		n.Topics = slices.Clone(n.Topics)
	}
	for _, t := range c.Topics {
		if i, found := n.Find(t.Name); found {
			n.Topics[i] = t
		} else {
			n.Topics = slices.Insert(n.Topics, i, t)
		}
	}
	if c.IDs != (IDRange{}) {
		n.IDs = c.IDs
	}
	n.Membership.Index = max(n.Membership.Index, c.Index)
	return &n
}

type changeJSON struct {
	Topics     []topicJSON       `json:"topics,omitempty"`
	Drop       string            `json:"drop,omitempty"`
	Properties map[string]string `json:"properties,omitempty"`
	IDs        *idsJSON          `json:"producer_ids,omitempty"`
}

// Encode returns the change as JSON, with the names that the manifest has.
func (c *Change) Encode() ([]byte, error) {
	text := changeJSON{Drop: c.Drop, Properties: c.Properties}
	for i := range c.Topics {
		text.Topics = append(text.Topics, c.Topics[i].stored())
	}
	if c.IDs != (IDRange{}) {
		text.IDs = &idsJSON{c.IDs.First, c.IDs.End}
	}
	return json.Marshal(text)
}

// DecodeChange is the inverse of Encode. It refuses fields that it does not know.
func DecodeChange(b []byte) (*Change, error) {
	var text changeJSON
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&text); err != nil {
		return nil, err
	}
	c := &Change{Drop: text.Drop, Properties: text.Properties}
	for i := range text.Topics {
		t, err := text.Topics[i].decode()
		if err != nil {
			return nil, err
		}
		if t.Partitions > PartitionsMax {
			return nil, fmt.Errorf("topic %q has %d partitions", t.Name, t.Partitions)
		}
		c.Topics = append(c.Topics, t)
	}
	if r := text.IDs; r != nil {
		c.IDs = IDRange{r.First, r.End}
	}
	return c, nil
}
