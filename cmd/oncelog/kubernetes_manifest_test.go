package main

import (
	"encoding/json"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// resource has the fields of Kubernetes' resources that decide how pods start and stop.
type resource struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		Selector                 map[string]any
		ClusterIP                string
		PublishNotReadyAddresses bool
		MaxUnavailable           int

		ServiceName, PodManagementPolicy string
		Replicas                         int
		VolumeClaimTemplates             []resource
		Template                         struct {
			Metadata struct{ Labels map[string]any }
			Spec     struct {
				Containers []container
				Volumes    []struct {
					Name   string
					Secret struct{ Items []struct{ Path string } }
				}
			}
		}
	}
}

type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts                                []struct{ Name, MountPath string }
	StartupProbe, LivenessProbe, ReadinessProbe probe
	Lifecycle                                   struct{ PreStop probe }
}

type probe struct{ HTTPGet struct{ Path, Port string } }

// readManifest returns the resources of the manifest by kind and name, such as Service/oncelog.
func readManifest(t *testing.T) map[string]resource {
	resources := map[string]resource{}
	for document := range strings.SplitSeq(readDeployed(t, "kubernetes/oncelog.yaml"), "\n---\n") {
		p := yamlParser{t, regexp.MustCompile(`(?m)^ *[^ #\n].*$`).FindAllString(document, -1)}
		var r resource
		encoded, err := json.Marshal(p.parseBlock())
		if err == nil {
			err = json.Unmarshal(encoded, &r)
		}
		if err != nil || len(p.lines) > 0 {
			t.Fatalf("the manifest cannot be read: %v, before %q", err, p.lines)
		}
		resources[r.Kind+"/"+r.Metadata.Name] = r
	}
	return resources
}

func readDeployed(t *testing.T, name string) string {
	content, err := os.ReadFile("deploy/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// yamlParser reads the part of YAML that the manifest uses: indented mappings and sequences, and scalars on
// one line. The module has no YAML library. make lint-deploy reads the manifest with a complete parser.
type yamlParser struct {
	t     *testing.T
	lines []string // that are left, without comments and empty lines
}

var yamlKey = regexp.MustCompile(`^([\w./-]+):(?: (.+))?$`)

// peek returns the indentation and the text of the next line. The indentation is -1 at the end.
func (p *yamlParser) peek() (indent int, text string) {
	if len(p.lines) == 0 {
		return -1, ""
	}
	text = strings.TrimLeft(p.lines[0], " ")
	return len(p.lines[0]) - len(text), text
}

// parseBlock returns the value that begins on the next line.
func (p *yamlParser) parseBlock() any {
	indent, text := p.peek()
	if strings.HasPrefix(text, "- ") {
		var sequence []any
		for at := indent; at == indent && strings.HasPrefix(text, "- "); at, text = p.peek() {
			p.lines[0] = strings.Replace(p.lines[0], "-", " ", 1)
			sequence = append(sequence, p.parseBlock())
		}
		return sequence
	}
	if !yamlKey.MatchString(text) {
		return p.parseScalar(text)
	}
	mapping := map[string]any{}
	for at := indent; at == indent && yamlKey.MatchString(text); at, text = p.peek() {
		if found := yamlKey.FindStringSubmatch(text); found[2] != "" {
			mapping[found[1]] = p.parseScalar(found[2])
		} else {
			p.lines = p.lines[1:]
			mapping[found[1]] = p.parseBlock()
		}
	}
	return mapping
}

// parseScalar returns the value at the end of the next line, and consumes that line.
func (p *yamlParser) parseScalar(text string) any {
	if text == "" || strings.ContainsAny(text[:1], "[{&*|>'!") || strings.Contains(text, " #") {
		p.t.Fatalf("the test cannot read the value %s", strconv.Quote(text))
	}
	p.lines = p.lines[1:]
	if json.Valid([]byte(text)) {
		return json.RawMessage(text)
	}
	return text
}
