package human

import (
	"math"
	"strings"
)

// width is the length of the longest bar, in characters.
const width = 20

// Bar returns the bar for a value that is share (0 to 1) of the largest value. It is never empty.
func Bar(share float64) string {
	if n := int(math.Round(share * width)); n > 0 {
		return strings.Repeat("█", n)
	}
	return "▏"
}
