package differential

const intendedFile = "../../../testdata/differences.md"
