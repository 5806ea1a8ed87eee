package lint

import (
	"go/ast"
	"regexp"
	"strings"
	"unicode"
)

// oldWords has words that readers had to decode, and what to write instead. The terms of
// the project are in docs/reference/glossary.md.
var oldWords = []struct{ old, say string }{
	{`doors?`, "API, method or function"},
	{`houses?`, "module, package or layout"},
	{`whoever|somebody|anybody|nobody`, "the actor: caller, reader, flusher, a goroutine"},
	{`tells?|told`, "returns, reports whether"},
	{`(carry|carries|carried|carrying) (it |them )?out`, "complete (a transaction), run, perform"},
	{`seats?|seated|unseat`, "append target"},
	{`rosters?`, "partition map"},
	{`recalls?`, "recovery"},
	{`hopeless`, "failed"},
	{`lanes?`, "record accumulator"},
	{`conversations?`, "protocol replay"},
	{`of ours`, "our …, or the name of the thing"},
}

var oldWord = func() *regexp.Regexp {
	var alternatives []string
	for _, w := range oldWords {
		alternatives = append(alternatives, `(`+strings.ReplaceAll(w.old, "(", "(?:")+`)`)
	}
	return regexp.MustCompile(`(?i)\b(?:` + strings.Join(alternatives, "|") + `)\b`)
}()

// checkWords reports oldWords in comments and in the names of functions.
func checkWords(s *source) (complaints []string) {
	for _, group := range s.file.Comments {
		text := strings.ReplaceAll(group.Text(), "Unseat", "") // a method that the release has
		if word, say := findOldWord(text); word != "" {
			complaints = append(complaints, s.at(group.Pos(), "comment says %q, write: %s", word, say))
		}
	}
	for _, d := range s.file.Decls {
		f, ok := d.(*ast.FuncDecl)
		if !ok || f.Name.Name == "Unseat" {
			continue
		}
		if word, say := findOldWord(splitName(f.Name.Name)); word != "" {
			complaints = append(complaints, s.at(f.Pos(), "name %s has %q, write: %s", f.Name.Name, word, say))
		}
	}
	return complaints
}

// findOldWord returns the first of oldWords in text, and what to write instead.
func findOldWord(text string) (word, say string) {
	at := oldWord.FindStringSubmatchIndex(strings.ReplaceAll(text, "\n", " "))
	if at == nil {
		return "", ""
	}
	for i, w := range oldWords {
		if at[2*i+2] >= 0 {
			return text[at[0]:at[1]], w.say
		}
	}
	return "", ""
}

// splitName returns the words of a name in camel case, with spaces between them.
func splitName(name string) string {
	var b strings.Builder
	for i, r := range name {
		if i > 0 && unicode.IsUpper(r) {
			b.WriteByte(' ')
		}
		if r == '_' {
			r = ' '
		}
		b.WriteRune(r)
	}
	return b.String()
}
