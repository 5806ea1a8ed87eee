// Package dump is the command that prints what is in files, with the decoders of the state topics.
package dump
