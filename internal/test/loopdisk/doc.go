// Package loopdisk gives tests real ext4 and XFS file systems on disks of their own: one that loses its
// power, a thin volume whose pool runs full, and a plain one. It works only on Linux, as root.
package loopdisk
