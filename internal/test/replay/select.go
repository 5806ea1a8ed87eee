package replay

import (
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// owners are the fields that say whose an element of a list is.
var owners = []string{"Topic", "Group", "TransactionalID", "User", "Name"}

// keepMine removes the topics, groups, transactional ids and users whose names lack a prefix from the
// lists of a response, at any depth.
func keepMine(resp any, prefix string) {
	v := reflect.Indirect(reflect.ValueOf(resp))
	for _, list := range v.Fields() {
		if list.Kind() != reflect.Slice || list.Type().Elem().Kind() != reflect.Struct {
			continue
		}
		kept := reflect.Zero(list.Type())
		for j := range list.Len() {
			if e := list.Index(j); isMine(e, prefix) {
				keepMine(e.Addr().Interface(), prefix)
				kept = reflect.Append(kept, e)
			}
		}
		if kept.Len() < list.Len() {
			list.Set(kept)
		}
	}
}

func isMine(e reflect.Value, prefix string) bool {
	for _, field := range owners {
		if name := reflect.Indirect(e.FieldByName(field)); name.IsValid() {
			return strings.HasPrefix(name.String(), prefix)
		}
	}
	return true
}

// dropIdle removes the partitions without records and errors from the response to a ShareFetch that has acknowledged
// nothing. They mean nothing to a client, and Kafka lists them only if it has tried to read them.
func dropIdle(resp *kmsg.ShareFetchResponse) {
	for i := range resp.Topics {
		t := &resp.Topics[i]
		t.Partitions = slices.DeleteFunc(t.Partitions, func(p kmsg.ShareFetchResponseTopicPartition) bool {
			return p.ErrorCode == 0 && p.AcknowledgeErrorCode == 0 && len(p.AcquiredRecords) == 0 && len(p.Records) == 0
		})
	}
}

// keepNamed removes the elements that have another Name than these from the lists of an
// answer, at any depth.
func keepNamed(v any, names []any) {
	o, _ := v.(Object)
	for name, field := range o {
		list, ok := field.([]any)
		if !ok {
			continue
		}
		for _, e := range list {
			keepNamed(e, names)
		}
		o[name] = slices.DeleteFunc(list, func(e any) bool {
			x, _ := e.(Object)
			return x["Name"] != nil && !slices.Contains(names, x["Name"])
		})
	}
}
