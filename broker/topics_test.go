package broker_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker"
)

// The codes in this file are those that Kafka 4.1.2 answers, unless a comment says otherwise.

func newTopic(name string, partitions int32) kmsg.CreateTopicsRequestTopic {
	return kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}
}

func TestCreateTopics_Codes(t *testing.T) {
	type topics = []kmsg.CreateTopicsRequestTopic
	client := connect(t, start(t, "", broker.Options{}))
	answer[*kmsg.CreateTopicsResponse](t, client, &kmsg.CreateTopicsRequest{Topics: topics{newTopic("x.y", 1)}})
	for _, c := range []struct {
		topics topics
		want   []int16
	}{
		{topics{newTopic("v", 10000)}, []int16{0}},
		{topics{newTopic("v", 10001)}, []int16{44}},
		{topics{newTopic("v", 6000), newTopic("x.y", 6000), newTopic("b c", 1)}, []int16{44, 44, 44}},
		{topics{newTopic("v", 6000), newTopic("w", 6000), newTopic("w", 1)}, []int16{0, 42}},
		{topics{newTopic("x.y", 1), newTopic("x_y", 1), newTopic("__cluster_metadata", 1)}, []int16{36, 17, 42}},
	} {
		var got []int16
		for _, a := range answer[*kmsg.CreateTopicsResponse](t, client, &kmsg.CreateTopicsRequest{Topics: c.topics, ValidateOnly: true}).Topics {
			if got = append(got, a.ErrorCode); a.ErrorCode == 36 && *a.ErrorMessage != "Topic 'x.y' already exists." {
				t.Errorf("the message is %q", *a.ErrorMessage)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%v: got %v, want %v", c.topics, got, c.want)
		}
	}
	// Kafka answers an unknown error here.
	req := &kmsg.CreatePartitionsRequest{ValidateOnly: true, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "x.y", Count: 10002}}}
	if code := answer[*kmsg.CreatePartitionsResponse](t, client, req).Topics[0].ErrorCode; code != 44 {
		t.Errorf("10001 more partitions: code %d", code)
	}
}

// TestStateTopics_NamedFirst: a state topic that a client names exists afterwards, and works.
func TestStateTopics_NamedFirst(t *testing.T) {
	for _, name := range []string{"__consumer_offsets", "__transaction_state"} {
		for _, byMetadata := range []bool{true, false} {
			client := connect(t, start(t, "", broker.Options{AutoCreateTopics: true, Partitions: 3, Topics: map[string]string{"max.message.bytes": "1"}}))
			if !byMetadata {
				a := answer[*kmsg.CreateTopicsResponse](t, client, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{newTopic(name, 5)}}).Topics[0]
				if a.ErrorCode != 36 { // Kafka creates it as the client asks
					t.Errorf("CreateTopics of %s: code %d", name, a.ErrorCode)
				}
			}
			a := answer[*kmsg.MetadataResponse](t, client, &kmsg.MetadataRequest{AllowAutoTopicCreation: byMetadata, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}).Topics[0]
			configs := describedConfigs(t, client, name)
			if a.ErrorCode != 0 || !a.IsInternal || len(a.Partitions) != 1 || !strings.HasPrefix(configs["cleanup.policy"], "compact ") || !strings.HasPrefix(configs["max.message.bytes"], "1048588 ") {
				t.Errorf("%s: %+v, %v", name, a, configs)
			}
		}
	}
}

func TestTopics_ByID(t *testing.T) {
	client := connect(t, start(t, "", broker.Options{}))
	created := answer[*kmsg.CreateTopicsResponse](t, client, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{newTopic("a", 1), newTopic("b", 1)}}).Topics
	a, b := created[0].TopicID, created[1].TopicID
	found := answer[*kmsg.MetadataResponse](t, client, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{
		{Topic: new(""), TopicID: a}, {TopicID: a}, {Topic: new("c")}, {Topic: new(""), TopicID: b}, {Topic: new(""), TopicID: [16]byte{9}}}}).Topics
	if len(found) != 3 || *found[0].Topic != "a" || *found[1].Topic != "b" || found[2].Topic != nil || found[2].ErrorCode != 100 {
		t.Errorf("got %+v", found)
	}
	for _, c := range []struct {
		topics []kmsg.DeleteTopicsRequestTopic
		want   int16
	}{
		{[]kmsg.DeleteTopicsRequestTopic{{}}, 42},
		{[]kmsg.DeleteTopicsRequestTopic{{TopicID: a}, {TopicID: a}}, 42},
		{[]kmsg.DeleteTopicsRequestTopic{{TopicID: a}, {Topic: new("a")}}, 42},
		{[]kmsg.DeleteTopicsRequestTopic{{Topic: new("b c")}}, 3},
		{[]kmsg.DeleteTopicsRequestTopic{{TopicID: a}}, 0},
		{[]kmsg.DeleteTopicsRequestTopic{{TopicID: a}}, 100},
	} {
		if got := answer[*kmsg.DeleteTopicsResponse](t, client, &kmsg.DeleteTopicsRequest{Topics: c.topics}).Topics; len(got) != 1 || got[0].ErrorCode != c.want {
			t.Errorf("delete %+v: got %+v, want one answer with %d", c.topics, got, c.want)
		}
	}
}

func TestDeleteTopics_Disabled(t *testing.T) {
	b := start(t, "", broker.Options{KeepTopics: true})
	client := connect(t, b)
	id := answer[*kmsg.CreateTopicsResponse](t, client, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{newTopic("a", 1)}}).Topics[0].TopicID
	for _, topic := range []kmsg.DeleteTopicsRequestTopic{{Topic: new("a")}, {TopicID: id}} {
		code := answer[*kmsg.DeleteTopicsResponse](t, client, &kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{topic}}).Topics[0].ErrorCode
		if _, err := b.Store().Topic("a"); code != 73 || err != nil {
			t.Errorf("code %d, %v", code, err)
		}
	}
}
