package lint

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// packageInText matches the name of a package before an error, as in "vfs: locked", or before an exported name.
var packageInText = regexp.MustCompile(`(?:^|: )([a-z0-9]+): |\b([a-z0-9]+)\.[A-Z][a-z]`)

// errorTexts returns the string constants of a file that are in a call of errors.New or fmt.Errorf, or in a method Error.
func errorTexts(s *source) (texts []*ast.BasicLit) {
	ast.Inspect(s.file, func(n ast.Node) bool {
		isError := false
		switch n := n.(type) {
		case *ast.FuncDecl:
			isError = n.Name.Name == "Error"
		case *ast.CallExpr:
			f, ok := n.Fun.(*ast.SelectorExpr)
			isError = ok && (f.Sel.Name == "New" || f.Sel.Name == "Errorf")
		}
		if !isError {
			return true
		}
		for inner := range ast.Preorder(n) {
			if literal, ok := inner.(*ast.BasicLit); ok && literal.Kind == token.STRING {
				texts = append(texts, literal)
			}
		}
		return false
	})
	return texts
}

// TestErrors_NameNoInternalPackage checks the errors of the public packages and of all that they can import. A service
// passes these texts to its clients, who can look up only what "go doc" shows.
func TestErrors_NameNoInternalPackage(t *testing.T) {
	library := slices.DeleteFunc(load(t), func(s *source) bool {
		return s.isTest() || within(s.pkg(), "cmd") || within(s.pkg(), "internal/test")
	})
	internal, public := map[string]bool{}, map[string]bool{}
	for _, s := range library {
		if slices.Contains(strings.Split(s.pkg(), "/"), "internal") {
			internal[s.file.Name.Name] = true
		} else {
			public[s.file.Name.Name] = true
		}
	}
	checked := 0
	for _, s := range library {
		for _, literal := range errorTexts(s) {
			text, err := strconv.Unquote(literal.Value)
			if err != nil {
				t.Fatal(err)
			}
			checked++
			for _, found := range packageInText.FindAllStringSubmatch(text, -1) {
				if name := found[1] + found[2]; internal[name] && !public[name] {
					t.Error(s.at(literal.Pos(), "the error names the internal package %s; write \"oncelog: \" if a public package exports it, and else no prefix", name))
				}
			}
		}
	}
	if checked < 500 {
		t.Errorf("only %d texts were found", checked)
	}
}
