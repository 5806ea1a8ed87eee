package reference

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// KafkaAPIs returns the page of supported APIs, from the ApiVersions responses of a single broker
// and of a cluster node.
func KafkaAPIs(single, node *kmsg.ApiVersionsResponse) string {
	p := newPage("Kafka APIs", "the broker's ApiVersions response")
	p.text("The broker offers these APIs and versions of the Kafka protocol. Clients negotiate versions by themselves. " +
		"Some APIs exist only so that tools get a clear answer: see the [missing features](compatibility.md#missing-features).")
	var rows [][]string
	for _, a := range node.ApiKeys {
		name := kmsg.NameForKey(a.ApiKey)
		versions := fmt.Sprintf("%d to %d", a.MinVersion, a.MaxVersion)
		if a.MinVersion == a.MaxVersion {
			versions = strconv.Itoa(int(a.MinVersion))
		}
		if !slices.ContainsFunc(single.ApiKeys, func(b kmsg.ApiVersionsResponseApiKey) bool { return b.ApiKey == a.ApiKey }) {
			name += " (cluster nodes only)"
		}
		rows = append(rows, []string{name, strconv.Itoa(int(a.ApiKey)), versions})
	}
	p.table([]string{"API", "Key", "Versions"}, rows, 3)
	return p.String()
}
