package main

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// A scheduled drill must not pass without its report.
func TestDrillFailsWithoutItsReport(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	r.Log("orders-0").Upload(0, 5, 10)
	r.PutManifests()
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	must(t, err)
	defer full.Close()

	p := program{stdout: full, stderr: t.Output(), runDir: t.TempDir()}
	err = p.run(t.Context(), append([]string{"check"}, directoryStore(t, b)...))
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v", err)
	}
}
