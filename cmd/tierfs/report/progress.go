package report

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/tierfs/tierfs/internal/human"
)

const (
	// progressBarInterval is the time between two updates of a progress bar.
	progressBarInterval = 100 * time.Millisecond
	// progressLineInterval is the time before the first progress line, and between two lines.
	progressLineInterval = 5 * time.Second
	// ProgressPrefix begins each progress line, so that scripts can filter them out.
	ProgressPrefix = "progress: "
)

// NewBar returns a progress bar on w, which counts bytes unless options say otherwise. If
// w is not a terminal, the bar prints plain lines instead, and nothing for a quick operation.
func NewBar(w io.Writer, what string, options ...progressbar.Option) *progressbar.ProgressBar {
	all := []progressbar.Option{
		progressbar.OptionSetWriter(w), progressbar.OptionSetDescription(what),
		progressbar.OptionShowBytes(true), progressbar.OptionUseIECUnits(true), progressbar.OptionShowCount(),
		progressbar.OptionClearOnFinish(), progressbar.OptionThrottle(progressBarInterval),
	}
	all = append(all, options...)
	if !IsTerminal(w) {
		all = append(all,
			progressbar.OptionSetWriter(&progressLines{out: w, last: time.Now()}),
			progressbar.OptionSetTheme(progressbar.Theme{}),
			progressbar.OptionSetPredictTime(false), progressbar.OptionSetElapsedTime(false))
	}
	return progressbar.NewOptions64(1, all...)
}

// ShowProgress updates a progress bar.
func ShowProgress(bar *progressbar.ProgressBar, done, total int64) {
	if done < total && bar.IsFinished() { // the total has grown, and a finished bar draws nothing
		bar.Reset()
	}
	bar.ChangeMax64(max(total, 1))
	_ = bar.Set64(done) // an error means that the terminal is gone
}

// progressLines turns the frames of a progress bar into occasional lines.
type progressLines struct {
	out  io.Writer
	last time.Time // of the last line, or the start
}

// Write takes one frame. It never fails, because progress must not fail a command.
func (l *progressLines) Write(frame []byte) (int, error) {
	words := strings.Fields(string(frame)) // a frame that erases the bar has none
	if len(words) > 0 && time.Since(l.last) >= progressLineInterval {
		l.last = time.Now()
		fmt.Fprintln(l.out, ProgressPrefix+strings.Join(words, " "))
	}
	return len(frame), nil
}

// countdownLineInterval is the time between two lines of a countdown that is not on a terminal.
const countdownLineInterval = 5 * time.Minute

// StartCountdown shows the time until the end of a wait. On a terminal it keeps overwriting one line,
// which stop erases. stop may be called repeatedly.
func StartCountdown(w io.Writer, terminal bool, end time.Time) (stop func()) {
	const eraseLine = "\r\x1b[K"
	format, interval := ProgressPrefix+"%s\n", countdownLineInterval
	if terminal {
		format, interval = eraseLine+"%s", time.Second
	}

	stopped := make(chan struct{})
	var printer sync.WaitGroup
	printer.Go(func() {
		ticks := time.Tick(interval)
		for {
			text := "the wait is nearly over"
			if left := time.Until(end).Round(time.Second); left > 0 {
				text = fmt.Sprintf("waiting: about %v left", left)
			}
			fmt.Fprintf(w, format, text)

			select {
			case <-ticks:
			case <-stopped:
				return
			}
		}
	})

	return sync.OnceFunc(func() {
		close(stopped)
		printer.Wait()
		fmt.Fprint(w, human.When(terminal, eraseLine))
	})
}
