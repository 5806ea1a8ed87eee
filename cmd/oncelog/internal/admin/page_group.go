package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/brokerstatus"
	"github.com/oncelog/oncelog/internal/store/grouplag"
)

// groupView is what the page of a group shows.
type groupView struct {
	frame
	Group      groupState
	Plot       plot
	Members    table[*memberRow]
	Partitions table[lagRow]
}

// memberRow is a member of a group, with its lag in the partitions that it has.
type memberRow struct {
	brokerstatus.Member
	lagSum
}

// lagRow is a partition of a group.
type lagRow struct {
	partitionLag
	Member *memberRow // nil: none is known
}

// CommitTime returns when the offset was committed.
func (l lagRow) CommitTime() time.Time { return time.UnixMilli(l.CommitMs) }

// Missed returns the number of offsets that were deleted before the group read them.
func (l lagRow) Missed() int64 { return grouplag.Missed(l.Offset, l.At.LogStart) }

// groupPage serves the page of the group that the path names, or whose digest the parameter id has. It measures the
// group itself, because a survey lacks the partitions of groups, and groups beyond groupsMax.
func (s *serving) groupPage(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), surveyMax)
	defer cancel()
	surveyor := newSurveyor(s.broker)
	v := groupView{frame: newFrame(r, surveyor.survey)}
	var lags []partitionLag
	status, err := surveyor.findGroup(ctx, s.broker, r.PathValue("name"), v.query.Get("id"))
	if err == nil {
		lags, err = surveyor.measureLags(ctx, s.broker, status)
	}
	if errors.Is(err, oncelog.ErrUnknownGroup) && v.Unfit == nil {
		renderNotice(w, http.StatusNotFound, v.frame, "There is no such group",
			"A group exists while it has members or committed offsets.")
		return
	}
	if err != nil {
		renderNotice(w, http.StatusServiceUnavailable, v.frame, "The group cannot be read",
			"Reason: "+text.Plain(cmp.Or(v.Unfit, err))+".")
		return
	}
	v.Title, v.Group = "Group "+nameText(status.Name), surveyor.sumLags(status, lags)
	v.Plot = s.trends.lagPlot(v.At, &v.Group)
	members, partitions := joinMembers(owner.Inside(s.broker).Members(status.Name), lags)
	v.Members = newTable(&v.frame, "members", members, rowsFirst)
	v.Partitions = newTable(&v.frame, "partitions", partitions, partitionsFirst)
	if status.Share {
		render(w, http.StatusOK, "share.gohtml", &v)
		return
	}
	render(w, http.StatusOK, "group.gohtml", &v)
}

// findGroup returns the group with a digest, or with a name if the digest is "". Errors: oncelog.ErrUnknownGroup, and
// the error that kept groups from being listed.
func (s *surveyor) findGroup(ctx context.Context, b *broker.Broker, name, digest string) (brokerstatus.Group, error) {
	all, err := s.listGroups(ctx, b)
	for _, g := range all {
		if digest == "" && g.Name == name || digest != "" && digestOf(g.Name) == digest {
			return g, nil
		}
	}
	return brokerstatus.Group{}, cmp.Or(err, oncelog.ErrUnknownGroup)
}

// joinMembers returns the members with their lag and the partitions with their member, the furthest behind first.
func joinMembers(all []brokerstatus.Member, lags []partitionLag) (members []*memberRow, partitions []lagRow) {
	owners := map[oncelog.TopicPartition]*memberRow{}
	for _, m := range all {
		row := &memberRow{Member: m}
		members = append(members, row)
		for _, tp := range m.Assigned {
			owners[tp] = row
		}
	}
	for _, l := range lags {
		owner := owners[l.Partition]
		if owner != nil {
			owner.add(l.lagSum)
		}
		partitions = append(partitions, lagRow{l, owner})
	}
	slices.SortStableFunc(members, func(a, b *memberRow) int { return compareLags(a.lagSum, b.lagSum) })
	slices.SortFunc(partitions, func(a, b lagRow) int {
		return cmp.Or(compareLags(a.lagSum, b.lagSum), comparePartitions(a.Partition, b.Partition))
	})
	return members, partitions
}

func comparePartitions(a, b oncelog.TopicPartition) int {
	return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
}

// NameIsCut reports whether the heading lacks the end of the group's name.
func (v *groupView) NameIsCut() bool { return nameText(v.Group.Name) != ui.Printable(v.Group.Name) }

// assignment has the partitions that a member has in one topic.
type assignment struct {
	Topic   string
	indexes []int32 // ascending
}

// Assignments returns the partitions of a member by topic.
func (m *memberRow) Assignments() shown[assignment] {
	var all []assignment
	for _, tp := range slices.SortedFunc(slices.Values(m.Assigned), comparePartitions) {
		if len(all) == 0 || all[len(all)-1].Topic != tp.Topic {
			all = append(all, assignment{Topic: tp.Topic})
		}
		last := &all[len(all)-1]
		last.indexes = append(last.indexes, tp.Index)
	}
	return head(all, namesMax)
}

// rangesMax limits the ranges of partitions that are listed for one topic.
const rangesMax = 12

// Ranges returns the partitions in a form such as "0–3, 7".
func (a assignment) Ranges() string {
	var ranges []string
	for rest := a.indexes; len(rest) > 0; {
		if len(ranges) == rangesMax {
			return strings.Join(ranges, ", ") + " and " + numberText(int64(len(rest))) + " more"
		}
		n := 1
		for n < len(rest) && rest[n] == rest[n-1]+1 {
			n++
		}
		if n == 1 {
			ranges = append(ranges, fmt.Sprint(rest[0]))
		} else {
			ranges = append(ranges, fmt.Sprintf("%d–%d", rest[0], rest[n-1]))
		}
		rest = rest[n:]
	}
	return strings.Join(ranges, ", ")
}
