package lint

import (
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
)

// The limits of log.Log. State with rules of its own belongs in a type of its own; the comment of
// package log lists them.
const (
	logFieldsMax  = 50
	logMethodsMax = 220
)

// TestLog_Size counts the fields and methods of log.Log, over all files.
func TestLog_Size(t *testing.T) {
	fields, methods := 0, 0
	for _, s := range load(t) {
		if s.pkg() != "log" || s.isTest() {
			continue
		}
		for n := range ast.Preorder(s.file) {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if strings.HasPrefix(funcName(n), "Log.") {
					methods++
				}
			case *ast.TypeSpec:
				if n.Name.Name != "Log" {
					continue
				}
				for _, f := range n.Type.(*ast.StructType).Fields.List {
					if fields += len(f.Names); len(f.Names) == 0 {
						t.Error(s.at(f.Pos(), "an embedded type adds its fields and methods to Log: give the field a name"))
					}
				}
			}
		}
	}
	t.Logf("log.Log has %d fields and %d methods", fields, methods)
	if fields == 0 || fields > logFieldsMax || methods > logMethodsMax {
		t.Errorf("the limits are %d fields and %d methods", logFieldsMax, logMethodsMax)
	}
}

// TestLog_FrontiersOwnTheirState fails if other code than that of the type frontiers takes its
// locks or moves an offset.
func TestLog_FrontiersOwnTheirState(t *testing.T) {
	own := []string{"frontiers.go", "waiters.go", "era.go"}
	for _, s := range load(t) {
		if s.pkg() != "log" || s.isTest() || slices.Contains(own, path.Base(s.path)) {
			continue
		}
		for n := range ast.Preorder(s.file) {
			call, ok := n.(*ast.SelectorExpr)
			if !ok || call.Sel.Name == "Load" {
				continue
			}
			if field, ok := call.X.(*ast.SelectorExpr); ok {
				if of, ok := field.X.(*ast.SelectorExpr); ok && of.Sel.Name == "front" {
					t.Error(s.at(call.Pos(), "%s.%s: add a method to frontiers", field.Sel.Name, call.Sel.Name))
				}
			}
		}
	}
}
