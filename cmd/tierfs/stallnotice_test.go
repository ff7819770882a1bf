package main

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/admin"
)

func TestRehydrateSaysWhatItWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		p := &program{stderr: &out}
		report, stop := p.showRehydration((&program{stderr: io.Discard}).progress("test"))
		time.Sleep(16 * time.Second)
		for _, done := range []int64{0, 1, 2, 3, 0, 3} { // the last two are a retry, which is no progress
			report(admin.Progress{Done: done, Total: 9})
			time.Sleep(11 * time.Second)
		}
		report(admin.Progress{Done: 9, Total: 9})
		time.Sleep(time.Minute)
		stop()
		const store = "waiting for data from the store; `tierfs status` has the details\n"
		if want := "waiting for the mount to scan its directories\n" + store + store; out.String() != want {
			t.Errorf("got %q, want %q", &out, want)
		}
	})
}
