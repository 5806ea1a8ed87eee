package membership

import (
	"fmt"
	"regexp"
	"regexp/syntax"
)

// Limits of a regular expression.
const (
	// regexSizeMax limits its length in bytes, and its size with all repetitions written out.
	regexSizeMax = 10_000
	// regexChoicesMax limits the part of that size that is not plain text. Matching a name takes
	// about so many steps for each of its characters, at worst.
	regexChoicesMax = 1000
	// regexUnicodeMax limits the characters and classes beyond ASCII, which no topic has in its
	// name. Parsing one can take milliseconds.
	regexUnicodeMax = 20
)

var beyondASCII = regexp.MustCompile(`\\[pP]|\\x\{|[^\x00-\x7f]`)

// CheckRegex returns why a regular expression from a client is invalid or too costly, or nil.
func CheckRegex(expression string) error {
	if len(expression) > regexSizeMax {
		return fmt.Errorf("it has %d bytes, and at most %d are possible", len(expression), regexSizeMax)
	}
	if n := len(beyondASCII.FindAllStringIndex(expression, regexUnicodeMax+1)); n > regexUnicodeMax {
		return fmt.Errorf("it has more than %d characters or classes beyond ASCII", regexUnicodeMax)
	}
	tree, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		return err
	}
	if text, choices := regexSize(tree); text+choices > regexSizeMax || choices > regexChoicesMax {
		return fmt.Errorf("with its repetitions written out it has %d parts, %d of them not plain text, and at most %d and %d are possible",
			text+choices, choices, regexSizeMax, regexChoicesMax)
	}
	_, err = compileRegex(expression)
	return err
}

// regexSize returns about how many instructions an expression is compiled to: for plain text, and
// others. The parser limits the depth of the tree and the product of nested repetitions.
func regexSize(tree *syntax.Regexp) (text, choices int) {
	for _, sub := range tree.Sub {
		t, c := regexSize(sub)
		text, choices = text+t, choices+c
	}
	switch tree.Op {
	case syntax.OpLiteral:
		return len(tree.Rune), 0
	case syntax.OpConcat:
		return text, choices
	case syntax.OpAlternate:
		return text, choices + len(tree.Sub) - 1
	case syntax.OpRepeat:
		times := max(tree.Min, tree.Max, 1)
		return times * text, times*choices + times - tree.Min
	}
	return text, choices + 1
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
