// Package serve is the command that runs the broker: its settings, its listeners, and systemd.
package serve
