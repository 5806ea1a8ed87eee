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
		versions, where := fmt.Sprintf("%d to %d", a.MinVersion, a.MaxVersion), "every broker"
		if a.MinVersion == a.MaxVersion {
			versions = strconv.Itoa(int(a.MinVersion))
		}
		if !slices.ContainsFunc(single.ApiKeys, func(b kmsg.ApiVersionsResponseApiKey) bool { return b.ApiKey == a.ApiKey }) {
			where = "cluster nodes"
		}
		rows = append(rows, []string{kmsg.NameForKey(a.ApiKey), strconv.Itoa(int(a.ApiKey)), versions, where})
	}
	p.table([]string{"API", "Key", "Versions", "Offered by"}, rows, 4)
	return p.String()
}
