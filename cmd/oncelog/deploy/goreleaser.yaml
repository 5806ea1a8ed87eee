# What "make release" builds. The same commit and the same Go give the same bytes.
version: 2
project_name: oncelog
dist: bin/release

# make sets the variables: in a clone without a remote, goreleaser knows neither tag nor commit.
snapshot:
  version_template: "{{ .Env.VERSION }}"

before:
  hooks:
    - scripts/licences.sh bin/licences
    - scripts/release-files.sh bin/release-files

builds:
  - main: ./cmd/oncelog
    env: [CGO_ENABLED=0, GOFLAGS=, GOEXPERIMENT=] # nothing of the caller's environment
    goos: [linux, darwin, windows]
    goarch: [amd64, arm64]
    flags:
      - -trimpath
      - -buildvcs=true
      - -pgo={{ if eq .Os "linux" }}cmd/oncelog/deploy/bench.pgo{{ else }}off{{ end }}
    ldflags: [-s -w]
    mod_timestamp: "{{ .Env.COMMIT_SECONDS }}"

archives:
  - formats: [tar.gz]
    format_overrides:
      - goos: windows
        formats: [zip]
    wrap_in_directory: true
    builds_info: { owner: root, group: root, mode: 0755 }
    files:
      - { src: bin/release-files, dst: ., info: &fixed { owner: root, group: root, mode: 0644, mtime: "{{ .Env.COMMIT_DATE }}" } }
      - { src: "bin/licences/*", dst: licences, info: *fixed }

checksum:
  name_template: checksums.txt

changelog:
  disable: true

release:
  draft: true
  header: What has changed is in CHANGELOG.md.
