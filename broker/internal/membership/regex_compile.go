package membership

import (
	"fmt"
	"regexp"
	"regexp/syntax"
)

// regexSizeMax limits a regular expression: its length in bytes, and its size with all
// repetitions written out. Matching a name takes at most the size times the length of the name.
const regexSizeMax = 10_000

// checkRegex returns why a member cannot subscribe with a regular expression, or nil.
func checkRegex(expression string) error {
	if len(expression) > regexSizeMax {
		return fmt.Errorf("it has %d bytes, and at most %d are possible", len(expression), regexSizeMax)
	}
	tree, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		return err
	}
	if size := regexSize(tree); size > regexSizeMax {
		return fmt.Errorf("it has %d parts with its repetitions written out, and at most %d are possible", size, regexSizeMax)
	}
	_, err = compileRegex(expression)
	return err
}

// regexSize returns about how many instructions an expression is compiled to. The parser limits
// the depth of the tree and the product of nested repetitions.
func regexSize(tree *syntax.Regexp) int {
	if tree.Op == syntax.OpLiteral {
		return len(tree.Rune)
	}
	size := 0
	for _, sub := range tree.Sub {
		size += regexSize(sub)
	}
	if tree.Op == syntax.OpRepeat {
		size *= max(tree.Min, tree.Max, 1)
	}
	return size + 1
}

// compileRegex compiles a regular expression that is to match the whole name of a topic.
func compileRegex(expression string) (*regexp.Regexp, error) {
	if _, err := syntax.Parse(expression, syntax.Perl); err != nil { // such as "a)(b", which the brackets below would mend
		return nil, err
	}
	compiled, err := regexp.Compile(`^(?:` + expression + `)$`)
	if err != nil { // it ends in text that \Q quotes
		return regexp.Compile(`^(?:` + expression + `\E)$`)
	}
	return compiled, nil
}
