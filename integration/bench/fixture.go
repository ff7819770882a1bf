package main

import (
	"fmt"
	"testing"
)

// panicking lets a benchmark use a fixture of the tests, which fails only for invalid arguments.
type panicking struct{ testing.TB }

func (panicking) Helper()           {}
func (panicking) Fatal(args ...any) { panic(fmt.Sprint(args...)) }
