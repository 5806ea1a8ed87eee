package kraft

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Cluster is what the users of a cluster have configured.
type Cluster struct {
	Topics map[[16]byte]Configured // by id
	// Brokers has the dynamic configurations by node id, and under "" those of all brokers.
	Brokers map[string]map[string]string
	Access
	Quotas []Quota
	Groups map[string]map[string]string // the configurations of groups, by their names
	// Others describes the configurations of metrics, the delegation tokens, and quotas that are not finite.
	Others []string
	End    int64 // the offset after the last record
}

// Configured is a topic with the configurations that were set for it, as the client spelled them.
type Configured struct {
	Name    string
	Configs map[string]string
}

// Quota is one quota of an entity.
type Quota struct {
	Entity map[string]*string `json:"entity"` // names by their type; nil: the default
	Key    string             `json:"key"`
	Value  float64            `json:"value"`
}

// String describes the quota without its value. The text is the same only for the same key and entity.
func (q Quota) String() string {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(q.Entity)) {
		if name := q.Entity[kind]; name == nil {
			parts = append(parts, "default "+kind)
		} else {
			parts = append(parts, fmt.Sprintf("%s %q", kind, *name))
		}
	}
	return "quota " + q.Key + " of " + strings.Join(parts, " and ")
}

func (q Quota) isFinite() bool { return !math.IsNaN(q.Value) && !math.IsInf(q.Value, 0) }

// Access has the access rules and the SCRAM credentials.
type Access struct {
	Rules       []Rule       `json:"rules,omitempty"`
	Credentials []Credential `json:"credentials,omitempty"`
}

// Rule is an access rule, with the numbers of Kafka's protocol.
type Rule struct {
	Resource   int8   `json:"resource"`
	Name       string `json:"name"`
	Pattern    int8   `json:"pattern"`
	Principal  string `json:"principal"`
	Host       string `json:"host"`
	Operation  int8   `json:"operation"`
	Permission int8   `json:"permission"`
}

// Credential is what a cluster keeps of a password.
type Credential struct {
	User       string `json:"user"`
	Mechanism  int8   `json:"mechanism"` // 1: SCRAM-SHA-256; 2: SCRAM-SHA-512
	Salt       []byte `json:"salt"`
	StoredKey  []byte `json:"stored_key"`
	ServerKey  []byte `json:"server_key"`
	Iterations int32  `json:"iterations"`
}

// Users returns the names of the users, sorted.
func (a *Access) Users() (names []string) {
	for _, c := range a.Credentials {
		names = append(names, c.User)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ReadCluster reads the metadata log in a log directory. It returns an error at any sign that a
// record is missing, also at the end: that record may have raised a retention or denied access.
// With tornEnd set it accepts a log of which only the last file ends early.
//
// Errors: fs.ErrNotExist if there is no log; those of the file system.
func ReadCluster(fsys vfs.FS, dir string, tornEnd bool) (*Cluster, error) {
	m, err := readMetadata(fsys, dir)
	if err != nil {
		return nil, err
	}
	if !m.sound() || m.lostEnd != nil && !tornEnd {
		return nil, fmt.Errorf("%s: %w", filepath.Join(dir, Dir), cmp.Or(m.doubt, m.lostEnd, errors.New("its first records are missing")))
	}
	c := &Cluster{Topics: map[[16]byte]Configured{}, Brokers: map[string]map[string]string{}, Groups: map[string]map[string]string{}}
	for id, name := range m.topics {
		c.Topics[id] = Configured{name, m.configs[resource{topicResource, name}]}
	}
	for of, configs := range m.configs {
		switch {
		case len(configs) == 0:
		case of.kind == brokerResource:
			c.Brokers[of.name] = configs
		case of.kind == groupResource:
			c.Groups[of.name] = configs
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(m.rules), func(a, b [16]byte) int { return bytes.Compare(a[:], b[:]) }) {
		c.Rules = append(c.Rules, m.rules[id])
	}
	c.Credentials = slices.SortedFunc(maps.Values(m.credentials), func(a, b Credential) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Mechanism, b.Mechanism))
	})
	for _, name := range slices.Sorted(maps.Keys(m.quotas)) {
		if q := m.quotas[name]; q.isFinite() {
			c.Quotas = append(c.Quotas, q)
		}
	}
	c.Others, c.End = m.others(), m.end
	return c, nil
}

// others returns Cluster.Others.
func (m *metadata) others() (list []string) {
	for name, q := range m.quotas {
		if !q.isFinite() {
			list = append(list, name)
		}
	}
	for of, configs := range m.configs {
		for key := range configs {
			if of.kind == metricsResource {
				list = append(list, key+" of client metrics "+of.name)
			}
		}
	}
	if slices.Sort(list); len(m.tokens) > 0 {
		list = slices.Insert(list, 0, fmt.Sprintf("delegation tokens (%d)", len(m.tokens)))
	}
	return list
}
