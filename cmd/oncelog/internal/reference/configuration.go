package reference

import (
	"cmp"
	"slices"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/serve"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
)

// BrokerConfiguration returns the page that lists the properties of "oncelog serve".
func BrokerConfiguration() string {
	p := newPage("Broker configuration", "cmd/oncelog/internal/serve/descriptions.go")
	p.text("This page lists every property that has an effect in `oncelog serve`, except for most [topic defaults](#topic-defaults). " +
		"[Configure a broker](../how-to/configure.md) explains how to set properties in a file, in the environment and with flags. " +
		"Properties that begin with `oncelog.` do not exist in Kafka. " +
		"The broker names any other property at startup, and refuses to start if that property [would protect something](failures.md#the-broker-refuses-a-security-setting).")
	for _, section := range serve.Sections() {
		head := []string{"Property", "Type", "Default", "Description", "Difference from Kafka"}
		if !slices.ContainsFunc(section.Properties, func(d serve.Description) bool { return d.Kafka != "" }) {
			head = head[:len(head)-1]
		}
		var rows [][]string
		for _, d := range section.Properties {
			if isTopicDefault(d) {
				continue
			}
			if flag := serve.FlagOf(d.Name); flag != "" {
				d.Text += " Flag: `--" + flag + "`."
			}
			rows = append(rows, []string{code(d.Name), d.Type, code(d.Default), d.Text, d.Kafka}[:len(head)])
		}
		p.text("## " + section.Title)
		if slices.ContainsFunc(section.Properties, isTopicDefault) {
			p.text("[Topic configuration](topic-configuration.md) names the broker properties that set the defaults of topics, " +
				"such as `log.retention.ms` and `message.max.bytes`. The properties below set some of those defaults in other units.")
		}
		p.table(head, rows, len(head))
	}
	return p.String()
}

// isTopicDefault reports whether the page of TopicConfiguration lists a property.
func isTopicDefault(d serve.Description) bool { return topicconfig.FindOfBroker(d.Name) != nil }

// TopicConfiguration returns the page that lists the configurations of topics.
func TopicConfiguration() string {
	p := newPage("Topic configuration", "internal/store/topicconfig")
	p.text("Topics accept the configurations that Kafka knows, with Kafka's names, defaults and value syntax. " +
		"[Configure a broker](../how-to/configure.md#configure-topics) explains how to set them and which value applies.")
	var applied, ignored [][]string
	for i := range topicconfig.Keys {
		k := &topicconfig.Keys[i]
		row := []string{code(k.Name), serve.TypeOf(k), cmp.Or(code(k.Standard), "empty"), code(k.Broker), k.Description()}
		if k.Ignored() {
			ignored = append(ignored, row)
		} else {
			applied = append(applied, row)
		}
	}
	p.text("## Configurations that take effect")
	p.table([]string{"Name", "Type", "Default", "Broker property for the default", "Description"}, applied, 5)
	p.text("## Configurations that are only stored")
	p.text("oncelog stores these values and shows them to clients, but they change nothing. " +
		"The [durability mode](../concepts/durability.md) decides when data is flushed, and a [cluster](../concepts/replication.md) always acknowledges on a majority.")
	p.table([]string{"Name", "Type", "Default", "Broker property for the default", "Meaning in Kafka"}, ignored, 5)
	return p.String()
}
