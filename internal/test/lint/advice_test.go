package lint

import (
	"go/ast"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// An operator follows advice in an emergency, when the directory in question may be the only copy. This check finds
// the usual ways to say "give this directory up". It cannot judge other wordings.
var (
	givesUp = regexp.MustCompile(`(?i)\b(` +
		`(start|restart)\b[^.;]* (on|with) (an )?empty (data )?director(y|ies)|nodes empty|` +
		`(empty|wipe|clear|delete|remove|replace) (the|its|their|this|that) (data |node's |partition's |old )?(director(y|ies)|volumes?|claims?)` +
		`)\b`)
	keepsOld = regexp.MustCompile(`(?i)\b(keep|keeps|aside)\b`)
	// Advice for a node that is new has nothing to keep.
	isNew = regexp.MustCompile(`(?i)\b(new node|add a node|two nodes that have empty)\b`)
	// paragraphEnd also ends an item of a list and a row of a table.
	paragraphEnd = regexp.MustCompile(`\n\s*(\n|[-|] |\d+\. )`)
)

// checkAdvice returns the phrases that give a directory up, in paragraphs that do not say to keep it.
func checkAdvice(text string) (phrases []string) {
	for _, paragraph := range paragraphEnd.Split(text, -1) {
		paragraph = strings.Join(strings.Fields(paragraph), " ")
		if phrase := givesUp.FindString(paragraph); phrase != "" && !keepsOld.MatchString(paragraph) && !isNew.MatchString(paragraph) {
			phrases = append(phrases, phrase)
		}
	}
	return phrases
}

const adviceComplaint = "%q may destroy the only copy; say to keep the old directory, or to move it aside"

func TestAdvice_InMessages(t *testing.T) {
	for _, s := range load(t) {
		if s.isTest() || within(s.pkg(), "internal/test") {
			continue
		}
		for n := range ast.Preorder(s.file) {
			literal, ok := n.(*ast.BasicLit)
			if !ok || literal.Kind != token.STRING {
				continue
			}
			text, err := strconv.Unquote(literal.Value)
			if err != nil {
				t.Fatal(err)
			}
			for _, phrase := range checkAdvice(text) {
				t.Error(s.at(literal.Pos(), adviceComplaint, phrase))
			}
		}
	}
}

func TestAdvice_InPagesAndAlerts(t *testing.T) {
	for _, place := range []string{"README.md", "docs/getting-started", "docs/how-to", "docs/concepts", "cmd/oncelog/deploy"} {
		err := filepath.WalkDir(filepath.Join(root, place), func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !slices.Contains([]string{".md", ".yaml"}, filepath.Ext(name)) {
				return err
			}
			content, err := os.ReadFile(name)
			for _, phrase := range checkAdvice(string(content)) {
				t.Errorf("%s: "+adviceComplaint, name, phrase)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
}

func TestAdvice_Rule(t *testing.T) {
	for text, want := range map[string]int{
		"it belongs to another cluster; start it on an empty directory":           1,
		"node 3 is no member; delete its\ndirectory":                              1,
		"1. Keep calm.\n2. Replace the data directory with the backup.":           1,
		"Replace the data directory with the backup, and keep the old one.":       0,
		"Register a new node, and then start it with an empty directory.":         0,
		"If it names an empty directory while /data has a store, it is not used.": 0,
	} {
		if got := checkAdvice(text); len(got) != want {
			t.Errorf("%q: got %q, want %d complaints", text, got, want)
		}
	}
}
