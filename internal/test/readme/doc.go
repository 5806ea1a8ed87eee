// Package readme tests the commands of the README, those of the guide "Build your own broker", and those of the
// library tutorial that use a git URL.
//
// By default the tests shorten the measurements and build in this checkout, so that they share the build
// cache with the other tests. With -readme.full ("make test-readme"), they clone the last commit and run
// the commands as they are printed, apart from their ports. In both forms, "make test" tests one small package.
package readme
