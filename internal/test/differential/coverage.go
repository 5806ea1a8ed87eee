package differential

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/test/replay"
)

// versions is a range of versions of an API.
type versions struct{ min, max int }

// versionsOf returns the versions that a broker lists, by API.
func versionsOf(p *replay.Player) (map[string]versions, error) {
	resp, err := p.Ask(&kmsg.ApiVersionsRequest{})
	if err != nil {
		return nil, err
	}
	all := map[string]versions{}
	for _, k := range resp.(*kmsg.ApiVersionsResponse).ApiKeys {
		all[replay.APIName(k.ApiKey)] = versions{int(k.MinVersion), int(k.MaxVersion)}
	}
	return all, nil
}

// coverage counts the compared answers, by API.
type coverage map[string]*answers

type answers struct {
	byVersion map[int]int
	all       int
	clean     int // without any error
	codes     map[int64]bool
}

func (c coverage) of(api string) *answers {
	if c[api] == nil {
		c[api] = &answers{byVersion: map[int]int{}, codes: map[int64]bool{}}
	}
	return c[api]
}

func (c coverage) count(a replay.Answer) {
	api, ok := a.To["send"].(string)
	if !ok {
		return
	}
	n := c.of(api)
	n.all++
	n.byVersion[int(a.To["version"].(int64))]++
	_, clean := a.Value.(object)
	replay.HasCode(a.Value, func(code int64) bool {
		if code != int64(errorcode.None) {
			n.codes[code], clean = true, false
		}
		return false
	})
	if clean {
		n.clean++
	}
}

func (c coverage) total() (n int) {
	for _, a := range c {
		n += a.all
	}
	return n
}

// missing returns the served versions that were never sent.
func (c coverage) missing(served map[string]versions) (missing []string) {
	for _, api := range slices.Sorted(maps.Keys(served)) {
		for v := served[api].min; v <= served[api].max; v++ {
			if c.of(api).byVersion[v] == 0 {
				missing = append(missing, fmt.Sprintf("%s v%d", api, v))
			}
		}
	}
	return missing
}

// write prints a row for each served API.
func (c coverage) write(to io.Writer, served map[string]versions) error {
	w := tabwriter.NewWriter(to, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "API\tVERSIONS\tANSWERS\tOF THE RAREST VERSION\tWITHOUT ERROR\tERROR CODES")
	for _, api := range slices.Sorted(maps.Keys(served)) {
		a, s := c.of(api), served[api]
		rarest := a.all
		for v := s.min; v <= s.max; v++ {
			rarest = min(rarest, a.byVersion[v])
		}
		codes := strings.Trim(fmt.Sprint(slices.Sorted(maps.Keys(a.codes))), "[]")
		fmt.Fprintf(w, "%s\t%d-%d\t%d\t%d\t%d\t%s\n", api, s.min, s.max, a.all, rarest, a.clean, codes)
	}
	return w.Flush()
}
