// Package brokerstatus declares how a broker describes groups and clients to its status page.
package brokerstatus

import (
	"time"

	"github.com/oncelog/oncelog"
)

// Group describes a consumer group or a share group that has members. The store has its offsets.
type Group struct {
	Name     string
	State    string // by Kafka's names, such as "Stable"
	Consumer bool   // it uses the protocol of KIP-848, not the classic one
	Members  int
	Share    bool // it is a share group (KIP-932)
}

// Member describes a member of a consumer group.
type Member struct {
	ID, InstanceID string // InstanceID is "" unless the member is static (KIP-345)
	ClientID, Host string
	Assigned       []oncelog.TopicPartition
	// AssignedKnown is false while a classic group waits for a new assignment, and if its members are no
	// consumers, as in Kafka Connect.
	AssignedKnown bool
}

// ThrottledClient is a group of clients that share one quota, and were throttled. A name that is very long or not
// UTF-8 is shortened, and ends with a hash.
type ThrottledClient struct {
	Quota    string // as in broker.QuotaMetrics
	User     string // without "User:"; "": the quota does not depend on the user
	ClientID string // "": the quota does not depend on the client id, or the clients send none
	IP       string // only for connection_creation_rate
	// Others is set if the broker tracks too many names. The further client ids of User then share this quota,
	// or without a User all further users or addresses.
	Others bool

	Limit float64 // the value of the quota
	Rate  float64 // the recent use, in the same unit
	// Count and Duration are as in broker.QuotaMetrics. They start again at 0 after the clients were idle.
	Count    int64
	Duration time.Duration
	Until    time.Time // when the latest throttle time ends
}
