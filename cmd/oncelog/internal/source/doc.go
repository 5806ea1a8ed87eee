// Package source runs a command that reads either log directories or, with --server, a running broker.
package source
