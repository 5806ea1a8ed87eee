package ui

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// sizeUnits are the valid units of a size.
var sizeUnits = []struct {
	name  string
	shift int
}{{"TiB", 40}, {"GiB", 30}, {"MiB", 20}, {"KiB", 10}, {"B", 0}}

// parseSize parses a number of bytes, such as 100, 16KiB or 1.5GiB.
func parseSize(text string) (int64, error) {
	number, shift := strings.TrimSpace(text), 0
	for _, u := range sizeUnits {
		if rest, found := strings.CutSuffix(number, u.name); found {
			number, shift = rest, u.shift
			break
		}
	}
	v, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	size := v * float64(int64(1)<<shift)
	if err != nil || !decimalNumber.MatchString(strings.TrimSpace(number)) || size < 0 || size >= 1<<62 || size != math.Trunc(size) {
		return 0, fmt.Errorf("%q is not a size; write bytes, or KiB, MiB, GiB, TiB: 100, 16KiB, 1.5GiB", text)
	}
	return int64(size), nil
}

// SizeText returns a number of bytes with a unit, in at most seven characters. parseSize
// accepts it.
func SizeText(bytes int64) string {
	if bytes < 1000 {
		return strconv.FormatInt(bytes, 10) + " B"
	}
	for i := len(sizeUnits) - 2; ; i-- {
		u := sizeUnits[i]
		v := float64(bytes) / float64(int64(1)<<u.shift)
		switch {
		case v < 9.95:
			return fmt.Sprintf("%.1f %s", v, u.name)
		case v < 999.5 || i == 0:
			return fmt.Sprintf("%.0f %s", v, u.name)
		}
	}
}

// SizeFlag is a flag for a size.
type SizeFlag struct{ Size *int64 }

func (f SizeFlag) Type() string { return "size" }

func (f SizeFlag) String() string {
	if f.Size == nil || *f.Size == 0 {
		return ""
	}
	return strconv.FormatInt(*f.Size, 10)
}

// Set reads a size with or without a unit.
func (f SizeFlag) Set(text string) (err error) {
	*f.Size, err = parseSize(text)
	return err
}

// IntSizeFlag is a flag for a size that fits an int.
type IntSizeFlag struct{ Size *int }

func (f IntSizeFlag) Type() string { return "size" }

func (f IntSizeFlag) String() string {
	if f.Size == nil || *f.Size == 0 {
		return ""
	}
	return strconv.Itoa(*f.Size)
}

// Set reads a size with or without a unit.
func (f IntSizeFlag) Set(text string) error {
	size, err := parseSize(text)
	if err == nil && size > math.MaxInt32 {
		err = fmt.Errorf("%s is too much", text)
	}
	*f.Size = int(size)
	return err
}
