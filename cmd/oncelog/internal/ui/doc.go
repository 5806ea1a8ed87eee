// Package ui has what all commands share: rows as tables or JSON, progress, exit codes, and flags
// for sizes and times. Output goes to standard output, errors and progress to standard error.
package ui
