package mounts

import (
	"testing"
	"testing/fstest"
)

// The lines have the format of proc_pid_mountinfo(5).
const mountinfo = `22 27 0:21 / /proc rw,relatime - proc proc rw
27 1 254:0 / / rw,noatime - ext4 /dev/vda rw,discard
31 27 259:1 / /var rw,relatime shared:1 master:2 - xfs /dev/nvme0n1p1 rw
32 31 0:40 /a\011b /var/my\040data\134\012 rw - tmpfs my\040disk rw,size=4k
33 27 0:41 / /variable rw - overlay overlay rw
34 33 0:42 / /variable ro - tmpfs  ro,size=8k
broken line
`

func TestContaining(t *testing.T) {
	all, err := Read(fstest.MapFS{"proc/self/mountinfo": {Data: []byte(mountinfo)}})
	if err != nil {
		t.Fatal(err)
	}
	root := Mount{"/", "/", "rw,noatime", "ext4", "/dev/vda", "rw,discard"}
	disk := Mount{"/", "/var", "rw,relatime", "xfs", "/dev/nvme0n1p1", "rw"}
	for path, want := range map[string]Mount{
		"/":                    root,
		"/srv/data":            root,
		"/variant":             root,
		"/var":                 disk,
		"/var/lib/x":           disk,
		"/var/my data\\\n/log": {"/a\tb", "/var/my data\\\n", "rw", "tmpfs", "my disk", "rw,size=4k"},
		"/variable/x":          {"/", "/variable", "ro", "tmpfs", "", "ro,size=8k"},
	} {
		if got := Containing(all, path); got != want {
			t.Errorf("%q: %+v, want %+v", path, got, want)
		}
	}
}
