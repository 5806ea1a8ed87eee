// Package tutorial reads the code blocks of the manual's tutorials, so that tests can run them.
package tutorial

import (
	"os"
	"strings"
)

// Blocks returns the content of the fenced code blocks of a language in a Markdown file.
func Blocks(file, language string) ([]string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var blocks []string
	for i, part := range strings.Split(string(text), "```") {
		if content, is := strings.CutPrefix(part, language+"\n"); is && i%2 == 1 {
			blocks = append(blocks, content)
		}
	}
	return blocks, nil
}

// Step is a shell command, and the output that the page shows for it.
type Step struct{ Command, Output string }

// Steps returns the commands of all blocks of the language "console". A command is a line that
// starts with "$ ", and the lines after it are its output.
func Steps(file string) ([]Step, error) {
	blocks, err := Blocks(file, "console")
	var steps []Step
	for line := range strings.Lines(strings.Join(blocks, "")) {
		if command, is := strings.CutPrefix(line, "$ "); is {
			steps = append(steps, Step{Command: strings.TrimSpace(command)})
		} else if len(steps) > 0 {
			steps[len(steps)-1].Output += line
		}
	}
	return steps, err
}
