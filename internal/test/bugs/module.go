package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
)

const (
	patchFiles = "internal/test/bugs/*.patch"
	plantDir   = "internal/test/plant"
)

// patchModule returns the new content of each file that the patches change.
func patchModule(module fs.FS) (map[string]string, error) {
	var hunks []*hunk
	err := eachFile(module, patchFiles, func(name, content string) error {
		more, err := parsePatch(name, content)
		hunks = append(hunks, more...)
		return err
	})
	if err != nil {
		return nil, err
	}
	byFile := map[string][]*hunk{}
	for _, h := range hunks {
		byFile[h.file] = append(byFile[h.file], h)
	}
	patched, errs := map[string]string{}, checkAllPatched(module, hunks)
	for _, name := range slices.Sorted(maps.Keys(byFile)) {
		content, err := fs.ReadFile(module, name)
		if err != nil {
			err = fmt.Errorf("%s: %w", byFile[name][0].place, err)
		} else {
			patched[name], err = apply(string(content), byFile[name])
		}
		errs = errors.Join(errs, err)
	}
	return patched, errs
}

var bugDeclaration = regexp.MustCompile(`(\w+) +Bug += "[^"]`)

// checkAllPatched returns an error for each bug of package plant that no hunk has.
func checkAllPatched(module fs.FS, hunks []*hunk) error {
	return eachFile(module, plantDir+"/*.go", func(name, content string) (errs error) {
		for _, bug := range bugDeclaration.FindAllStringSubmatch(content, -1) {
			if !slices.ContainsFunc(hunks, func(h *hunk) bool { return h.adds("plant.Is(plant." + bug[1] + ")") }) {
				errs = errors.Join(errs, fmt.Errorf("%s: the bug %s has no patch", name, bug[1]))
			}
		}
		return errs
	})
}

// eachFile calls use for the files that match a pattern. There must be at least one.
func eachFile(module fs.FS, pattern string, use func(name, content string) error) error {
	names, errs := fs.Glob(module, pattern)
	if errs == nil && len(names) == 0 {
		return fmt.Errorf("no file matches %s; run this command in the root of the module", pattern)
	}
	for _, name := range names {
		content, err := fs.ReadFile(module, name)
		if err == nil {
			err = use(name, string(content))
		}
		errs = errors.Join(errs, err)
	}
	return errs
}
