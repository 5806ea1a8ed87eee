package reference

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// KafkaAPIs returns the page on compatibility with its table of supported APIs, which comes from the ApiVersions
// responses of a single broker and of a cluster node.
func KafkaAPIs(document string, single, node *kmsg.ApiVersionsResponse) (string, error) {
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
	p := &page{}
	p.table([]string{"API", "Key", "Versions"}, rows, 3)
	return Replace(document, "apis", p.String())
}
