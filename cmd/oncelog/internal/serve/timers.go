package serve

import (
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

const timersProperty = "oncelog.timers"

// setTimers reads a list such as later:orders,retries:webhooks. checkTogether checks the names.
func (s *serving) setTimers(v settings.Value) {
	for _, pair := range v.List(",") {
		input, to, found := strings.Cut(pair, ":")
		if !found || strings.Contains(to, ":") {
			v.WantPart(pair, "INPUT:DESTINATION, such as later:orders, with commas between several pairs")
			continue
		}
		s.options.Timers = append(s.options.Timers, oncelog.TimerOptions{Topic: strings.TrimSpace(input), To: strings.TrimSpace(to)})
	}
}
