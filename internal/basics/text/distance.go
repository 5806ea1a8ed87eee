package text

// EditDistance returns how many bytes must be added, removed, replaced or swapped with their neighbour to turn a into b.
func EditDistance(a, b string) int {
	before, last, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for k := range row {
		row[k] = k
	}
	for i := range len(a) {
		before, last, row = last, row, before
		row[0] = i + 1
		for k := range len(b) {
			row[k+1] = min(last[k+1], row[k], last[k]) + 1
			if a[i] == b[k] {
				row[k+1] = last[k]
			} else if i > 0 && k > 0 && a[i] == b[k-1] && a[i-1] == b[k] {
				row[k+1] = min(row[k+1], before[k-1]+1)
			}
		}
	}
	return row[len(b)]
}
