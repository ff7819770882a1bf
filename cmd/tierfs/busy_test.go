//go:build ci

package main

import "testing"

func TestUnmountFromInside(t *testing.T) {
	w := newWorld(t, 1)
	w.mount()
	t.Run("inside", func(t *testing.T) {
		t.Chdir(w.backingDir)
		w.fails(1, []string{"in use", "your current directory"}, "unmount", ".")
	})
}
