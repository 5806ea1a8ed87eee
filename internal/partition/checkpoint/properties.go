package checkpoint

import (
	"errors"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/partition/layout"
)

// MetaFile is the name of the file with the node's identity in a log directory.
const MetaFile = layout.Meta

// Meta is the identity of the node and of the directory.
type Meta struct {
	Version     int32  // 1 since KRaft; 0 if missing
	ClusterID   string // "" if missing
	NodeID      int32  // node.id, in version 0 broker.id; −1 if missing
	DirectoryID string // "" if missing
	// Properties has all keys of the file, including those above.
	Properties map[string]string
}

// identity has the keys whose values never end in spaces.
var identity = []string{"version", "node.id", "broker.id", "cluster.id", "directory.id"}

// ReadMeta decodes a meta.properties file. It ignores spaces that an editor left at the end of an
// id. The error is a *FormatError.
func ReadMeta(b []byte) (Meta, error) {
	p, err := readProperties(b)
	if err != nil {
		return Meta{}, err
	}
	m := Meta{NodeID: -1, Properties: make(map[string]string, len(p))}
	for i, e := range p {
		if slices.Contains(identity, e.Key) {
			p[i].Value = strings.TrimSpace(e.Value)
		}
		m.Properties[e.Key] = p[i].Value
	}
	for _, e := range p {
		s := &lines{n: e.Line}
		switch e.Key {
		case "version":
			v, err := s.number(e.Key, e.Value, 32)
			if err != nil {
				return Meta{}, err
			}
			m.Version = int32(v)
		case "node.id", "broker.id":
			v, err := s.number(e.Key, e.Value, 32)
			if err != nil {
				return Meta{}, err
			}
			if _, both := m.Properties["node.id"]; e.Key == "node.id" || !both {
				m.NodeID = int32(v)
			}
		case "cluster.id":
			m.ClusterID = e.Value
		case "directory.id":
			m.DirectoryID = e.Value
		}
	}
	return m, nil
}

// CheckMeta returns a *FormatError if Kafka does not accept a meta.properties file, though ReadMeta
// may read it.
func CheckMeta(b []byte) error {
	if _, err := ReadMeta(b); err != nil {
		return err
	}
	if err := checkEncoding(b); err != nil {
		return err
	}
	p, err := readProperties(b)
	for _, e := range p {
		if slices.Contains(identity, e.Key) && strings.TrimSpace(e.Value) != e.Value {
			return &FormatError{Line: e.Line, Reason: "a space at the end of " + e.Key + ", which Kafka takes for a part of it: remove it"}
		}
	}
	return err
}

// readProperties decodes the file. The error is a *FormatError.
func readProperties(b []byte) ([]text.Property, error) {
	all, err := text.Properties(decodeProperties(b))
	if bad, ok := errors.AsType[*text.LineError](err); ok {
		return nil, &FormatError{Line: bad.Line, Reason: bad.Reason}
	}
	return all, err
}
