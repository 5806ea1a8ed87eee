package kraft

import (
	"bytes"
	"fmt"
	"math"

	"github.com/oncelog/oncelog/internal/basics/wire"
)

// Types of metadata records, and constants of their fields.
const (
	topicRecord            = 2
	partitionRecord        = 3
	configRecord           = 4
	partitionChangeRecord  = 5
	removeTopicRecord      = 9
	tokenRecord            = 10
	credentialRecord       = 11
	quotaRecord            = 14
	ruleRecord             = 18
	removeRuleRecord       = 19
	removeCredentialRecord = 22
	beginRecord            = 23
	endRecord              = 24
	abortRecord            = 25
	removeTokenRecord      = 26

	replicasTag     = 2 // of a partitionChangeRecord
	topicResource   = 2 // of a configRecord
	brokerResource  = 4
	metricsResource = 16
	groupResource   = 32
	idBytes         = 4 // of a replica
)

// resource is what has configurations: a topic, a broker, or with an empty name all brokers.
type resource struct {
	kind int8
	name string
}

// credentialKey identifies a credential.
type credentialKey struct {
	user      string
	mechanism int8
}

// metadata is the state of the log after the records that were read.
type metadata struct {
	topics      map[[16]byte]string
	replicas    map[partitionKey]int
	configs     map[resource]map[string]string
	rules       map[[16]byte]Rule
	credentials map[credentialKey]Credential
	quotas      map[string]Quota // by their descriptions
	tokens      map[string]bool  // by id

	ongoing bool     // a transaction has begun
	held    [][]byte // its records, which count when it ends

	end     int64 // the offset after the last batch
	footer  bool  // the last batch ends a snapshot
	torn    bool  // the last file that was read has a torn end
	whole   bool  // no records are missing, except possibly at the end
	doubt   error // the first other sign that a record before the end is missing
	lostEnd error // a sign that records at the end are missing
}

func newMetadata() *metadata {
	return &metadata{topics: map[[16]byte]string{}, replicas: map[partitionKey]int{}, configs: map[resource]map[string]string{},
		rules: map[[16]byte]Rule{}, credentials: map[credentialKey]Credential{}, quotas: map[string]Quota{}, tokens: map[string]bool{}, whole: true}
}

// sound reports whether no records are missing, except possibly at the end.
func (m *metadata) sound() bool { return m.whole && m.doubt == nil }

// suspect records a sign that the state is not the last one of the cluster.
func (m *metadata) suspect(format string, args ...any) {
	if m.doubt == nil {
		m.doubt = fmt.Errorf(format, args...)
	}
}

// apply applies one record, or holds it until its transaction ends.
func (m *metadata) apply(value []byte) {
	r := wire.Reader{Rest: value, Flexible: true}
	frame, kind := r.Uvarint(), r.Uvarint()
	r.Uvarint() // version: the fields that are read here are the same in all
	switch {
	case frame != 1:
		m.suspect("a record before offset %d has an unknown form", m.end)
	case kind == beginRecord || kind == abortRecord:
		m.ongoing, m.held = kind == beginRecord, nil
	case kind == endRecord:
		held := m.held
		m.ongoing, m.held = false, nil
		for _, value := range held {
			m.apply(value)
		}
	case m.ongoing:
		m.held = append(m.held, bytes.Clone(value))
	default:
		m.applyTopic(kind, &r)
		m.applyAccess(kind, &r)
		m.applyToken(kind, r)
		if r.Err != nil {
			m.suspect("a record of type %d before offset %d cannot be read: %w", kind, m.end, r.Err)
		}
	}
}

// applyTopic applies a record about topics or configurations, and ignores others.
func (m *metadata) applyTopic(kind uint32, r *wire.Reader) {
	switch kind {
	case topicRecord:
		if name, id := r.Text(), r.UUID(); r.Err == nil {
			m.topics[id] = name
		}
	case configRecord:
		of, key, value := resource{r.Int8(), r.Text()}, r.Text(), r.Nullable()
		switch {
		case r.Err != nil:
		case value == nil:
			delete(m.configs[of], key)
		case m.configs[of] == nil:
			m.configs[of] = map[string]string{key: string(value)}
		default:
			m.configs[of][key] = string(value)
		}
	case removeTopicRecord:
		id := r.UUID()
		delete(m.configs, resource{topicResource, m.topics[id]})
		delete(m.topics, id)
	case partitionRecord:
		k := partitionKey{index: r.Int32(), topic: r.UUID()}
		if n := r.Count(idBytes); r.Err == nil {
			m.replicas[k] = n
		}
	case partitionChangeRecord:
		k := partitionKey{index: r.Int32(), topic: r.UUID()}
		r.Tags(func(number uint32, field *wire.Reader) {
			if number != replicasTag {
				return
			}
			if n := field.Count(idBytes); field.Err == nil && n >= 0 {
				m.replicas[k] = n
			}
		})
	}
}

// applyAccess applies a record about ACLs, users or quotas, and ignores others.
func (m *metadata) applyAccess(kind uint32, r *wire.Reader) {
	switch kind {
	case ruleRecord:
		id := r.UUID()
		rule := Rule{Resource: r.Int8(), Name: r.Text(), Pattern: r.Int8(), Principal: r.Text(), Host: r.Text(), Operation: r.Int8(), Permission: r.Int8()}
		if r.Err == nil {
			m.rules[id] = rule
		}
	case removeRuleRecord:
		delete(m.rules, r.UUID())
	case credentialRecord:
		c := Credential{User: r.Text(), Mechanism: r.Int8(), Salt: bytes.Clone(r.Bytes()),
			StoredKey: bytes.Clone(r.Bytes()), ServerKey: bytes.Clone(r.Bytes()), Iterations: r.Int32()}
		if r.Err == nil {
			m.credentials[credentialKey{c.User, c.Mechanism}] = c
		}
	case removeCredentialRecord:
		delete(m.credentials, credentialKey{r.Text(), r.Int8()})
	case quotaRecord:
		m.applyQuota(r)
	}
}

// applyQuota applies a record about a quota.
func (m *metadata) applyQuota(r *wire.Reader) {
	q := Quota{Entity: map[string]*string{}}
	for range r.Count(3) {
		kind, name := r.Text(), r.Nullable()
		if q.Entity[kind] = nil; name != nil {
			q.Entity[kind] = new(string(name))
		}
		r.Tags(func(uint32, *wire.Reader) {})
	}
	q.Key, q.Value = r.Text(), math.Float64frombits(uint64(r.Int64()))
	switch removed := r.Int8() != 0; {
	case r.Err != nil:
	case removed:
		delete(m.quotas, q.String())
	default:
		m.quotas[q.String()] = q
	}
}

// applyToken applies a record about delegation tokens, and ignores others. These are only reported, so
// one that cannot be read does not stop the rest.
func (m *metadata) applyToken(kind uint32, r wire.Reader) {
	switch kind {
	case tokenRecord:
		r.Text() // its owner
		r.Text() // who asked for it
		for range r.Count(1) {
			r.Text() // who may renew it
		}
		r.Take(3 * 8) // its times
		m.tokens[r.Text()] = true
	case removeTokenRecord:
		delete(m.tokens, r.Text())
	}
}
