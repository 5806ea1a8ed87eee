package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// CutConfig splits NAME=VALUE. As with Kafka's tools, a list may be in brackets.
func CutConfig(text string) (name, value string, found bool) {
	name, value, found = strings.Cut(text, "=")
	if strings.HasPrefix(value, "[") && strings.HasSuffix(value, "]") {
		value = value[1 : len(value)-1]
	}
	return name, value, found
}

// CheckConfigNames returns an error for a name that the broker does not list for a resource. Brokers
// accept the removal of any name, so a misspelt one would seem to be removed. If the broker refuses to
// list them, the removal gets that refusal too.
func CheckConfigNames(ctx context.Context, c *kgo.Client, kind kmsg.ConfigResourceType, resource string, names []string) error {
	if len(names) == 0 {
		return nil
	}
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: resource}}
	response, err := request.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, r := range response.Resources {
		for _, name := range names {
			if r.ErrorCode == 0 && !slices.ContainsFunc(r.Configs, func(one kmsg.DescribeConfigsResponseResourceConfig) bool { return one.Name == name }) {
				err = cmp.Or(err, fmt.Errorf("no configuration %q is set; 'oncelog config show %s' lists those that are", name, resourceFlag(kind, resource)))
			}
		}
	}
	return err
}

// resourceFlag returns the flag with which the command config names a resource.
func resourceFlag(kind kmsg.ConfigResourceType, name string) string {
	switch {
	case kind == kmsg.ConfigResourceTypeTopic:
		return "--topic " + ui.ShellWord(name)
	case kind == kmsg.ConfigResourceTypeGroupConfig:
		return "--group " + ui.ShellWord(name)
	case kind == kmsg.ConfigResourceTypeBrokerLogger:
		return "--logger " + name
	case name == "":
		return "--defaults"
	}
	return "--node " + name
}
