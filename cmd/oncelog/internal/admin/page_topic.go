package admin

import (
	"cmp"
	"errors"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
	"github.com/oncelog/oncelog/log"
)

// topicView is what the page of a topic shows.
type topicView struct {
	frame
	Topic      topicState
	Plots      []plot
	Readers    table[topicReader]
	Partitions table[partitionRow]
	Configs    table[configRow]
	BySize     bool // the largest partitions come first
}

// topicReader is a group that has offsets or assignments in a topic.
type topicReader struct {
	lagSum // in the topic
	Group  *groupState
}

// partitionRow describes a partition.
type partitionRow struct {
	Index int32
	log.Frontiers
	Segments int // 0: the partition cannot be read
	Bytes    int64
	Err      error
}

// Held returns the offsets that wait behind an ongoing transaction.
func (p partitionRow) Held() int64 { return p.HighWatermark - p.LastStable }

// topicPage serves the page of a topic. With ?sort=size the largest partitions come first.
func (s *serving) topicPage(w http.ResponseWriter, r *http.Request) {
	name, store := r.PathValue("name"), s.broker.Store()
	v := topicView{frame: newFrame(r, s.survey()), BySize: r.URL.Query().Get("sort") == "size"}
	info, err := store.Topic(name)
	i := slices.IndexFunc(v.Topics, func(t topicState) bool { return t.Name == name })
	if errors.Is(err, oncelog.ErrClosed) || i < 0 && v.Unfit != nil {
		renderNotice(w, http.StatusServiceUnavailable, v.frame, "The topic cannot be read",
			"Reason: "+text.Plain(cmp.Or(v.Unfit, err))+".")
		return
	}
	if err != nil || i < 0 {
		renderNotice(w, http.StatusNotFound, v.frame, "There is no such topic", "No topic is named "+nameText(name)+".")
		return
	}
	v.Title, v.Topic, v.Plots = "Topic "+name, v.Topics[i], s.trends.topicPlots(v.At, name)
	v.Readers = newTable(&v.frame, "groups", findReaders(v.Groups, name), rowsFirst)
	partitions := describePartitions(store, &info, v.Troubled)
	if v.BySize {
		slices.SortStableFunc(partitions, func(a, b partitionRow) int { return cmp.Compare(b.Bytes, a.Bytes) })
	}
	v.Partitions = newTable(&v.frame, "partitions", partitions, partitionsFirst)
	main, others := describeConfigs(&info, owner.Inside(store).TopicDefaults())
	if v.Follows() { // only the leader's store has the current defaults
		main, others = slices.DeleteFunc(main, func(c configRow) bool { return !c.Own }), nil
	}
	v.Configs = newTable(&v.frame, "configuration", append(main, others...), len(main))
	render(w, http.StatusOK, "topic.gohtml", &v)
}

// findReaders returns the groups of a topic, the furthest behind in it first.
func findReaders(groups []groupState, topic string) (all []topicReader) {
	for i := range groups {
		if t, reads := groups[i].ByTopic[topic]; reads {
			all = append(all, topicReader{t.lagSum, &groups[i]})
		}
	}
	slices.SortStableFunc(all, func(a, b topicReader) int { return compareLags(a.lagSum, b.lagSum) })
	return all
}

// describePartitions returns the partitions of a topic by index, with their errors from troubled.
func describePartitions(store *oncelog.Store, info *oncelog.TopicInfo, troubled []troubledPartition) []partitionRow {
	errs := map[oncelog.TopicPartition]error{}
	for _, t := range troubled {
		errs[t.Partition] = cmp.Or(errs[t.Partition], t.Err)
	}
	rows := make([]partitionRow, len(info.Partitions))
	for i, index := range info.Partitions {
		tp := oncelog.TopicPartition{Topic: info.Name, Index: index}
		var m log.Metrics
		p, err := store.Find(tp)
		if err == nil {
			m, err = p.Metrics()
		}
		rows[i] = partitionRow{index, m.Frontiers, m.Segments, m.Bytes, cmp.Or(err, errs[tp])}
	}
	return rows
}

// configRow is a configuration of a topic, with the value that is in effect.
type configRow struct {
	Name, Value, Source string
	Own                 bool // the topic sets it
	Ignored             bool
}

var sourceWords = map[topicconfig.Source]string{
	topicconfig.FromTopic: "this topic", topicconfig.FromNode: "broker default",
	topicconfig.FromCluster: "cluster default", topicconfig.FromStatic: "broker properties",
	topicconfig.FromStandard: "default",
}

// mainConfigs are shown even if they have Kafka's default.
var mainConfigs = []string{"cleanup.policy", "max.message.bytes", "retention.bytes", "retention.ms", "segment.bytes"}

// describeConfigs returns the configurations of a topic as DescribeConfigs has them. The main ones are mainConfigs,
// and those that the topic or the broker sets.
func describeConfigs(t *oncelog.TopicInfo, defaults oncelog.TopicDefaults) (main, others []configRow) {
	settings := topicconfig.Of(&topicconfig.Topic{
		Name: t.Name, Config: topicconfig.Config(t.Config), Stored: t.Stored, Foreign: t.Foreign})
	for i := range topicconfig.Keys {
		k := &topicconfig.Keys[i]
		v := settings.Values(k, (*topicconfig.Defaults)(&defaults))[0]
		row := configRow{k.Name, v.Text, sourceWords[v.Source], v.Source == topicconfig.FromTopic, k.Ignored()}
		if v.Source != topicconfig.FromStandard || slices.Contains(mainConfigs, k.Name) {
			main = append(main, row)
		} else if k.Listed() {
			others = append(others, row)
		}
	}
	return main, others
}

// Meaning returns a duration or a size in units that are easy to read, or "".
func (c configRow) Meaning() string {
	n, err := strconv.ParseInt(c.Value, 10, 64)
	switch {
	case err != nil:
	case n == math.MaxInt64, n == -1 && strings.HasPrefix(c.Name, "retention."):
		return "no limit"
	case n < 1000:
	case strings.HasSuffix(c.Name, ".bytes"):
		return ui.SizeText(n)
	case strings.HasSuffix(c.Name, ".ms") && n <= math.MaxInt64/int64(time.Millisecond):
		return ageText(time.Duration(n) * time.Millisecond)
	}
	return ""
}
