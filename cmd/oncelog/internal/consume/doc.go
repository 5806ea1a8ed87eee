// Package consume is the command that prints records, from a data directory or from a broker.
package consume
