// Package lint checks the conventions of the module. A test parses every Go file and
// fails for each violation. The package has only tests.
//
// The rules cover the imports between packages and of other modules,
// comments on packages and exported names, plain words in comments, names
// of packages, libraries that print or read the environment, typed atomics, and gofmt.
// Each rule is a function that returns the complaints about a parsed file, and has its
// own test cases.
//
// TestAPI_Listed fails for any difference between the exported API of the public packages and
// the listings in testdata/api. "make api" writes them anew.
//
// The tests TestDocuments* check the links of all documents, and the manual's commands of make and go.
//
// TestPlatforms checks the types of the code for the other systems and processors, and that the 64-bit counters of
// dependencies are aligned on 32 bits.
//
// TestDownload_NoFixtures keeps large fixtures out of the module that users download.
//
// Each complaint says how to fix it. The order of the layers, which decides what a package
// may import, is in layers_test.go. A new package inside a layer's folder needs no entry.
package lint
