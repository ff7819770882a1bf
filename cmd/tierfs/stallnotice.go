package main

import (
	"fmt"
	"sync"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/tierfs/tierfs/admin"
)

// stallNoticeInterval is how long rehydrate waits without progress before it says what it waits
// for, and the time between two such notices.
const stallNoticeInterval = 15 * time.Second

// showRehydration shows the reported progress, and prints a notice when there is none. The caller
// calls stop after the last report.
func (p *program) showRehydration(bar *progressbar.ProgressBar) (report func(admin.Progress), stop func()) {
	reports := make(chan admin.Progress)
	var wg sync.WaitGroup
	wg.Go(func() {
		ticker := time.NewTicker(stallNoticeInterval)
		defer ticker.Stop()
		most, what := int64(-1), "the mount to scan its directories" // precedes the first report
		for {
			select {
			case s, ok := <-reports:
				if !ok {
					return
				}
				showProgress(bar, s.Done, s.Total)
				if s.Done > most { // a retry that fails at the same offset is no progress
					most, what = s.Done, "data from the store; `tierfs status` has the details"
					ticker.Reset(stallNoticeInterval)
				}
				if s.Done >= s.Total {
					ticker.Stop()
				}
			case <-ticker.C:
				_ = bar.Clear() // an error means that the terminal is gone
				fmt.Fprintln(p.stderr, "waiting for", what)
			}
		}
	})
	return func(s admin.Progress) { reports <- s }, func() { close(reports); wg.Wait() }
}
