package diskspace

import "golang.org/x/sys/windows"

func measure(dir string) (free, total int64) {
	var mine, size uint64
	name, err := windows.UTF16PtrFromString(dir)
	if err != nil || windows.GetDiskFreeSpaceEx(name, &mine, &size, nil) != nil {
		return -1, -1
	}
	return int64(mine), int64(size)
}
