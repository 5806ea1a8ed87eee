package broker

import (
	"time"

	"github.com/oncelog/oncelog/broker/internal/quota"
)

// QuotaMetrics count how one kind of quota has throttled all clients together.
type QuotaMetrics struct {
	Quota    string        // Kafka's name, as in "producer_byte_rate"
	Count    int64         // of throttled requests, or connections
	Duration time.Duration // of their throttle times together
}

func (b *Broker) quotaMetrics() (list []QuotaMetrics) {
	for kind, total := range b.throttling.meter.Totals() {
		list = append(list, QuotaMetrics{quota.Kind(kind).String(), total.Count, total.Duration})
	}
	return list
}

// ThrottledClient is a group of clients that share one quota, and were throttled. A name that is very long or not
// UTF-8 is shortened, and ends with a hash.
type ThrottledClient struct {
	Quota    string // as in QuotaMetrics
	User     string // without "User:"; "": the quota does not depend on the user
	ClientID string // "": the quota does not depend on the client id, or the clients send none
	IP       string // only for connection_creation_rate
	// Others is set if the broker tracks too many names. The further client ids of User then share this quota,
	// or without a User all further users or addresses.
	Others bool

	Limit float64 // the value of the quota
	Rate  float64 // the recent use, in the same unit
	// Count and Duration are as in QuotaMetrics. They start again at 0 after the clients were idle.
	Count    int64
	Duration time.Duration
	Until    time.Time // when the latest throttle time ends
}

// Throttled returns the clients that this broker has throttled in the last 5 minutes. It returns at most 100,
// those with the longest Duration first.
func (b *Broker) Throttled() (list []ThrottledClient) {
	for _, t := range b.throttling.meter.Throttled(time.Now()) {
		list = append(list, ThrottledClient{
			Quota: t.Kind.String(), User: t.User, ClientID: t.ClientID, IP: t.IP, Others: t.Others,
			Limit: t.Limit, Rate: t.Rate, Count: t.Count, Duration: t.Duration, Until: t.Until,
		})
	}
	return list
}
