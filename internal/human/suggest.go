package human

import "fmt"

// Suggestion returns a "did you mean" in parentheses and after a space, or "" if no other name is close.
func Suggestion(typed string, names []string) string {
	name := SuggestName(typed, names)
	if name == "" || name == typed {
		return ""
	}
	return fmt.Sprintf(" (did you mean %q?)", name)
}

// SuggestName returns the name that is closest to a mistyped one, or "" if none is close. The longer the
// name, the more typing errors are allowed.
func SuggestName(typed string, names []string) string { return Nearest(typed, names, 2+len(typed)/4) }

// Nearest returns the first of the names with the smallest edit distance from typed, or "" if that
// distance is not below limit.
func Nearest(typed string, names []string, limit int) string {
	best := ""
	for _, n := range names {
		if d := editDistance(typed, n); d < limit {
			best = n
			limit = d
		}
	}
	return best
}

// editDistance is how many characters have to change to turn a into b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			change := diagonal
			if a[i] != b[j] {
				change++
			}
			diagonal = row[j+1]
			row[j+1] = min(change, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
