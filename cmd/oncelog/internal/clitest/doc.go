// Package clitest has what the tests of the commands share: running one, reading its JSON, and
// directories to run it on.
package clitest
