// Package faulty has a fault of each kind for the linter to find, and one that it is told to ignore.
package faulty

import (
	"fmt"
	"strings"

	"golang.org/x/tools/txtar"
)

func unused() {}

// Faulty has faults.
func Faulty() {
	fmt.Printf("%d\n", "text", txtar.Parse(nil))
	strings.Replace("a", "a", "b", 1)
	//lint:ignore SA4017 its result does not matter here
	strings.ToUpper("a")
}

// Packed has a step in the header of an if.
func Packed(counts map[string]int) {
	if counts["a"] = 1; len(counts) > 1 {
		clear(counts)
	}
}
