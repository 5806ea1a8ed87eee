// Package admin serves the broker's admin address: the status page, metrics, health and profiles.
//
// A survey is what is known of the broker at one time. Page, metrics and health are three views of
// it, and the history keeps a few of its numbers for the plots.
package admin
