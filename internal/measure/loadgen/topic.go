package loadgen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/measure/events"
)

// retryPause is the time between two attempts of a request.
const retryPause = 20 * time.Millisecond

var errNoTopic = errors.New("the broker's response lacks the topic")

// brokerError returns the error for a code, with the broker's message if there is one.
func brokerError(code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	if err == nil || message == nil || *message == "" {
		return err
	}
	return fmt.Errorf("%w (%q)", err, *message)
}

// ErrCannotCreate reports a broker that lacks CreateTopics or DeleteTopics.
var ErrCannotCreate = errors.New("the broker cannot create and delete topics")

// CheckCreates returns ErrCannotCreate unless the broker knows both requests.
func CheckCreates(ctx context.Context, c kmsg.Requestor) error {
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, request.ClientSoftwareVersion = ClientID, "1"
	response, err := request.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, key := range []kmsg.Key{kmsg.CreateTopics, kmsg.DeleteTopics} {
		if !slices.ContainsFunc(response.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key.Int16() }) {
			return cmp.Or(kerr.ErrorForCode(response.ErrorCode), ErrCannotCreate)
		}
	}
	return nil
}

// CreateTopic creates a topic. With 0 replicas, it has the broker's default.
func CreateTopic(ctx context.Context, c kmsg.Requestor, name string, partitions, replicas int) error {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, int32(partitions), int16(cmp.Or(replicas, -1))
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics, request.TimeoutMillis = append(request.Topics, topic), int32(brokerWait.Milliseconds())
	response, err := request.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	if len(response.Topics) != 1 {
		return errNoTopic
	}
	return brokerError(response.Topics[0].ErrorCode, response.Topics[0].ErrorMessage)
}

// DeleteTopic deletes a topic. It repeats the request after errors that may pass, until ctx ends.
func DeleteTopic(ctx context.Context, c kmsg.Requestor, name string) error {
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.TopicNames, request.Topics = []string{name}, []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}
	request.TimeoutMillis = int32(brokerWait.Milliseconds())
	for ; ; time.Sleep(retryPause) {
		response, err := request.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		if len(response.Topics) != 1 {
			return errNoTopic
		}
		err = brokerError(response.Topics[0].ErrorCode, response.Topics[0].ErrorMessage)
		if !kerr.IsRetriable(err) || errors.Is(err, kerr.UnknownTopicOrPartition) {
			return err
		}
	}
}

// AwaitEnds waits until all partitions of a topic answer or ctx ends, and returns their high watermarks. Kafka opens
// them after it has confirmed the topic, and a consumer that comes too early pauses for a second.
func AwaitEnds(ctx context.Context, c kmsg.Requestor, name string, partitions int) ([]int64, error) {
	for ; ; time.Sleep(retryPause) {
		ends, err := readOffsets(ctx, c, name, partitions, latestOffset)
		if !kerr.IsRetriable(err) || ctx.Err() != nil { // Not every node knows a new topic at once.
			return ends, err
		}
	}
}

// CountRecords returns the sum of the high watermarks of a topic's partitions.
func CountRecords(ctx context.Context, c kmsg.Requestor, name string, partitions int) (records int64, err error) {
	ends, err := readOffsets(ctx, c, name, partitions, latestOffset)
	for _, end := range ends {
		records += end
	}
	return records, err
}

// ReadStarts returns the log start offsets of a topic's partitions.
func ReadStarts(ctx context.Context, c kmsg.Requestor, name string, partitions int) ([]int64, error) {
	return readOffsets(ctx, c, name, partitions, earliestOffset)
}

// The timestamps with which ListOffsets asks for the ends of a partition.
const (
	latestOffset   = -1
	earliestOffset = -2
)

func readOffsets(ctx context.Context, c kmsg.Requestor, name string, partitions int, timestamp int64) ([]int64, error) {
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: name}}
	for i := range int32(partitions) {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = i, timestamp
		request.Topics[0].Partitions = append(request.Topics[0].Partitions, p)
	}
	response, err := request.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	offsets := make([]int64, partitions)
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.Partition < 0 || int(p.Partition) >= partitions {
				return nil, fmt.Errorf("a response with the unknown partition %d", p.Partition)
			}
			offsets[p.Partition], err = p.Offset, cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return offsets, err
}

// Layout says where the partitions of a topic are.
type Layout struct {
	Leaders  []string // the address of each partition's leader
	Replicas int
}

// AwaitLayout waits until each partition of a topic has a leader, or ctx ends.
func AwaitLayout(ctx context.Context, c kmsg.Requestor, name string) (Layout, error) {
	for ; ; time.Sleep(retryPause) {
		if layout, err := ReadLayout(ctx, c, name); !kerr.IsRetriable(err) || ctx.Err() != nil {
			return layout, err
		}
	}
}

// ReadLayout asks once where the partitions of a topic are.
func ReadLayout(ctx context.Context, c kmsg.Requestor, name string) (Layout, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	response, err := request.RequestWith(ctx, c)
	if err != nil {
		return Layout{}, err
	}
	if len(response.Topics) != 1 {
		return Layout{}, errNoTopic
	}
	addresses := map[int32]string{}
	for _, b := range response.Brokers {
		addresses[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	topic := &response.Topics[0]
	l := Layout{Leaders: make([]string, len(topic.Partitions))}
	for _, p := range topic.Partitions {
		if p.Partition < 0 || int(p.Partition) >= len(l.Leaders) || addresses[p.Leader] == "" {
			return Layout{}, kerr.LeaderNotAvailable
		}
		l.Leaders[p.Partition], l.Replicas = addresses[p.Leader], len(p.Replicas)
	}
	return l, kerr.ErrorForCode(topic.ErrorCode)
}

// EventBatch returns a batch of JSON events.
func EventBatch(codec batch.Codec, records, size int) (batch.Batch, error) {
	return events.Batch(codec, events.Values(records, size))
}
