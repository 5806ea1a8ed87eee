// Package admin serves the broker's admin address: the status page, metrics, health and profiles.
//
// A survey is what is known of the broker at one time. The pages, the metrics and the health check are views of it.
// For the plots, history keeps the broker's counters, and trends keeps a few numbers of topics and groups.
//
// Each page has a file page_NAME.go and a template of the same name. The type frame has what all pages share.
package admin
