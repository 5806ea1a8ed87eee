package cgroup

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

// The lines have the formats of cgroups(7) and proc_pid_mountinfo(5).
func TestMemoryLimit(t *testing.T) {
	const (
		disk   = "25 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw\n"
		v2     = disk + "30 25 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate,memory_recursiveprot\n"
		cpu    = "31 25 0:27 / /cg/cpu rw - cgroup cgroup rw,cpu,cpuacct\n"
		v1     = disk + cpu + "32 25 0:28 / /cg/memory rw - cgroup cgroup rw,memory\n"
		docker = "33 25 0:28 /docker/ab /cg/memory ro master:9 - cgroup cgroup rw,memory\n"
		none   = "9223372036854771712\n"
	)
	type files = map[string]string
	for _, c := range []struct {
		name, groups, mounts string
		files                files
		want                 int64
		problem              string
	}{
		{name: "another operating system"},
		{name: "not mounted", groups: "0::/a\n", mounts: disk},
		{"v2 container", "0::/\n", v2, files{"cg/memory.max": "268435456\n", "cg/memory.high": "max\n"}, 256 << 20, ""},
		{"v2 without a limit", "0::/a\n", v2, files{"cg/a/memory.max": "max\n"}, 0, ""},
		{"v2 lower parent", "0::/a/b/c\n", v2, files{"cg/a/b/c/memory.max": "300\n", "cg/a/b/memory.max": "max\n", "cg/a/memory.max": "200\n", "cg/x/memory.max": "1\n"}, 200, ""},
		{"v2 lower child", "0::/a/b\n", v2, files{"cg/a/b/memory.max": "100\n", "cg/a/memory.max": "200\n"}, 100, ""},
		{"v2 child without the controller", "0::/a/b\n", v2, files{"cg/a/b/cgroup.procs": "1\n", "cg/a/memory.max": "200\n"}, 200, ""},
		{"v2 memory.high", "0::/a\n", v2, files{"cg/a/memory.max": "200\n", "cg/a/memory.high": "150\n"}, 150, ""},
		{"v2 names with a colon and a space", "0::/a:b\n", "30 25 0:26 / /c\\040g rw - cgroup2 none rw\n", files{"c g/a:b/memory.max": "200\n"}, 200, ""},
		{"v2 outside the namespace", "0::/../b\n", v2, files{"cg/memory.max": "200\n", "b/memory.max": "1\n"}, 0, "not visible"},
		{"v2 damaged", "0::/\n", v2, files{"cg/memory.max": "much\n"}, 0, `/cg/memory.max has "much"`},
		{"v1 without a limit", "4:memory:/a\n", v1, files{"cg/memory/a/memory.limit_in_bytes": none, "cg/memory/a/memory.stat": "hierarchical_memory_limit " + none}, 0, ""},
		{"v1 lower parent", "5:cpu,cpuacct:/x\n4:memory:/a/b\n", v1, files{"cg/memory/a/b/memory.limit_in_bytes": none, "cg/memory/a/memory.limit_in_bytes": "200\n"}, 200, ""},
		{"v1 beside v2", "0::/\n4:memory:/a\n", v2 + v1, files{"cg/memory/a/memory.limit_in_bytes": "200\n"}, 200, ""},
		{"v1 container", "4:memory:/docker/ab\n", docker, files{"cg/memory/memory.limit_in_bytes": "200\n"}, 200, ""},
		{"v1 container over another mount", "4:memory:/docker/ab\n", v1 + docker, files{"cg/memory/memory.limit_in_bytes": "200\n"}, 200, ""},
		{"v1 another container", "4:memory:/docker/abc\n", docker, files{"cg/memory/c/memory.limit_in_bytes": "200\n"}, 0, "not visible"},
		{"v1 invisible parent", "4:memory:/docker/ab\n", docker, files{"cg/memory/memory.limit_in_bytes": none,
			"cg/memory/memory.stat": "cache 1\nhierarchical_memory_limit 200\nhierarchical_memsw_limit 400\n"}, 200, ""},
	} {
		root := fstest.MapFS{}
		if c.groups != "" {
			root["proc/self/cgroup"], root["proc/self/mountinfo"] = &fstest.MapFile{Data: []byte(c.groups)}, &fstest.MapFile{Data: []byte(c.mounts)}
		}
		for name, text := range c.files {
			root[name] = &fstest.MapFile{Data: []byte(text)}
		}
		got, err := MemoryLimit(root)
		if got != c.want || (err == nil) != (c.problem == "") || !strings.Contains(fmt.Sprint(err), c.problem) {
			t.Errorf("%s: got %d and %v, want %d and %q", c.name, got, err, c.want, c.problem)
		}
	}
}
