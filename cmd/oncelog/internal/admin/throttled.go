package admin

import (
	"strings"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/brokerstatus"
)

// throttling adds the metrics of quotas. The broker bounds the number of throttled clients that it reports.
func (e exposition) throttling(m *broker.Metrics, clients []brokerstatus.ThrottledClient) {
	e.number("oncelog_connections_throttled", gauge, "Connections that wait because of a quota.",
		float64(m.ConnectionsThrottled))
	count := e.family("oncelog_throttled_total", counter, "Requests and new connections that a quota has throttled.",
		"quota")
	delay := e.family("oncelog_throttled_seconds_total", counter, "Delays that a quota has imposed on all clients.",
		"quota")
	for _, q := range m.Quotas {
		count(float64(q.Count), q.Quota)
		delay(q.Duration.Seconds(), q.Quota)
	}
	ownDelay := e.family("oncelog_throttled_client_seconds_total", counter,
		"Delays that a quota has imposed on the clients that share it.",
		"quota", "user", "client_id", "ip", "others")
	limit := e.family("oncelog_throttled_client_limit", gauge,
		"The quota of throttled clients, in the unit of the quota.",
		"quota", "user", "client_id", "ip", "others")
	rate := e.family("oncelog_throttled_client_rate", gauge,
		"What throttled clients have used during the quota window, in the unit of the quota.",
		"quota", "user", "client_id", "ip", "others")
	for i := range clients {
		c, others := &clients[i], ""
		if c.Others {
			others = "true"
		}
		ownDelay(c.Duration.Seconds(), c.Quota, c.User, c.ClientID, c.IP, others)
		limit(c.Limit, c.Quota, c.User, c.ClientID, c.IP, others)
		rate(c.Rate, c.Quota, c.User, c.ClientID, c.IP, others)
	}
}

// throttledRow describes the clients that share one quota.
type throttledRow struct{ brokerstatus.ThrottledClient }

func (v *frontView) ShownThrottled() table[throttledRow] {
	rows := make([]throttledRow, len(v.Throttled))
	for i, c := range v.Throttled {
		rows[i] = throttledRow{c}
	}
	return newTable(&v.frame, "throttled", rows, rowsFirst/2)
}

// clientPart is a name with the word for its kind. Name is the client's own text, and may be "".
type clientPart struct{ Kind, Name string }

// Parts returns what identifies the clients.
func (r throttledRow) Parts() (parts []clientPart) {
	for _, p := range []clientPart{{"user", r.User}, {"client id", r.ClientID}, {"address", r.IP}} {
		if p.Name != "" {
			parts = append(parts, p)
		}
	}
	switch {
	case r.Others:
		return append(parts, clientPart{Kind: "other clients"})
	case len(parts) == 0:
		return []clientPart{{Kind: "no client id"}}
	}
	return parts
}

// Text returns a limit or a rate with the unit of the quota.
func (r throttledRow) Text(value float64) string {
	switch {
	case strings.HasSuffix(r.Quota, "_byte_rate"):
		return ui.SizeText(int64(value)) + "/s"
	case strings.HasSuffix(r.Quota, "_percentage"):
		return figureText(value) + " %"
	}
	return figureText(value) + "/s"
}

// Delay returns the sum of the throttle times.
func (r throttledRow) Delay() string { return ageText(r.Duration) }
