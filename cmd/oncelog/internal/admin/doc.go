// Package admin serves the broker's admin address: metrics, health and profiles.
package admin
