// Package admin serves the broker's admin address: the status page, metrics, health and profiles.
//
// A survey is what is known of the broker at one time. The pages, the metrics and the health check are views of it.
// For the plots, history keeps the broker's counters, and trends keeps a few numbers of topics and groups.
//
// Each page has a file page_NAME.go and a template of the same name. The type frame has what all pages share.
//
// # Limits
//
// standardLimits has the limits of the server. A connection is closed if its request and response take too long, not
// counting the duration of a profile. At the limit of connections, the longest idle one is closed, so health probes
// always get in. Too many concurrent requests for the page and the metrics get status 503.
//
// A page leaves out the groups beyond groupsMax, and the rows of a table beyond rowsMax. Plots are kept in memory for
// the trendsMax largest topics, and for as many of the groups that are furthest behind. Any other plot begins when its
// page is opened.
package admin
