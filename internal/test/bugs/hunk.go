package main

import (
	"errors"
	"fmt"
	"go/parser"
	"go/scanner"
	"go/token"
	"slices"
	"strconv"
	"strings"
)

// hunk is one change of a file.
type hunk struct {
	place   string // the patch file and the line in it
	file    string
	imports []string
	lines   []line
}

// line is a line of Go that is more than a comment.
type line struct {
	text   string
	tokens string // each is preceded by a space
	sign   byte   // in a hunk: '+', '-' or white space
	index  int    // in a source file
}

// tokensOf returns a line of Go without its comments, and with uniform spacing.
func tokensOf(text string) string {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(text)), []byte(text), nil, 0)
	var tokens strings.Builder
	for _, t, literal := s.Scan(); t != token.EOF; _, t, literal = s.Scan() {
		if literal == "" {
			literal = t.String()
		}
		if literal != "\n" { // an implied semicolon
			tokens.WriteString(" " + literal)
		}
	}
	return tokens.String()
}

// parsePatch returns the hunks of a patch file.
func parsePatch(name, content string) (hunks []*hunk, _ error) {
	for i, text := range strings.Split(content, "\n") {
		place, words := fmt.Sprintf("%s:%d", name, i+1), strings.Fields(text)
		switch {
		case len(words) == 0 || text[0] == '#':
		case words[0] == "@@" && len(words) > 1:
			hunks = append(hunks, &hunk{place: place, file: words[1], imports: words[2:]})
		case len(hunks) == 0 || !strings.Contains("+- \t", text[:1]):
			return nil, fmt.Errorf(`%s: want "@@ FILE", and then lines that begin with "+", "-" or a space`, place)
		default:
			if h, tokens := hunks[len(hunks)-1], tokensOf(text[1:]); tokens != "" {
				h.lines = append(h.lines, line{text: text[1:], tokens: tokens, sign: text[0]})
			}
		}
	}
	return hunks, nil
}

// adds reports whether a new line contains some code.
func (h *hunk) adds(code string) bool {
	tokens := tokensOf(code)
	return slices.ContainsFunc(h.lines, func(l line) bool { return l.sign == '+' && strings.Contains(l.tokens, tokens) })
}

// find returns the lines of a file that the hunk removes or keeps.
func (h *hunk) find(source []line) (found []line, _ error) {
	old := slices.DeleteFunc(slices.Clone(h.lines), func(l line) bool { return l.sign == '+' })
	matches := 0
	for ; len(old) > 0 && len(old) <= len(source); source = source[1:] {
		if slices.EqualFunc(old, source[:len(old)], func(a, b line) bool { return a.tokens == b.tokens }) {
			found = source[:len(old)]
			matches++
		}
	}
	if matches != 1 {
		return nil, fmt.Errorf("%s: the hunk matches %d places in %s, want 1", h.place, matches, h.file)
	}
	return found, nil
}

// replace changes the lines of a file that find has returned. The other lines keep their indexes.
func (h *hunk) replace(texts []string, found []line) error {
	for _, l := range found {
		if texts[l.index] != l.text {
			return fmt.Errorf("%s: the hunk overlaps another one in %s; join them", h.place, h.file)
		}
		texts[l.index] = ""
	}
	var result []string
	for _, l := range h.lines {
		if l.sign != '-' {
			result = append(result, l.text)
		}
	}
	texts[found[0].index] = strings.Join(result, "\n")
	return nil
}

// apply returns the content of a file after its hunks.
func apply(content string, hunks []*hunk) (_ string, errs error) {
	texts := strings.Split(content, "\n")
	var source []line
	for i, text := range texts {
		if tokens := tokensOf(text); tokens != "" {
			source = append(source, line{text: text, tokens: tokens, index: i})
		}
	}
	var imports []string
	for _, h := range hunks {
		found, err := h.find(source)
		if err == nil {
			err = h.replace(texts, found)
		}
		errs = errors.Join(errs, err)
		if imports = append(imports, h.imports...); h.adds("plant.") {
			imports = append(imports, "github.com/oncelog/oncelog/"+plantDir)
		}
	}
	if errs != nil {
		return "", errs
	}
	return withImports(hunks[0].file, strings.Join(texts, "\n"), imports)
}

// withImports adds the imports that a file lacks to the line of its package clause.
func withImports(name, content string, imports []string) (string, error) {
	file, err := parser.ParseFile(token.NewFileSet(), name, content, parser.ImportsOnly)
	if err != nil {
		return "", err
	}
	has := map[string]bool{}
	for _, i := range file.Imports {
		has[i.Path.Value] = true
	}
	end := file.Name.End() - file.FileStart
	for _, path := range imports {
		if quoted := strconv.Quote(path); !has[quoted] {
			content, has[quoted] = content[:end]+"; import "+quoted+content[end:], true
		}
	}
	return content, nil
}
