//go:build nightly

package compat

import "testing"

func TestTakeoverOfFirstRelease(t *testing.T) { takesOverRelease(t, firstRelease(t)) }
