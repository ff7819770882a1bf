package logging

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
)

// New returns a log that writes to w and never blocks for long.
func New(w io.Writer, level slog.Leveler) *slog.Logger {
	return NewWithAdvice(w, level, new(atomic.Pointer[human.Advice]))
}

// NewWithAdvice is like [New], and completes the suggested commands as soon as advice is set.
func NewWithAdvice(w io.Writer, level slog.Leveler, advice *atomic.Pointer[human.Advice]) *slog.Logger {
	replace := func(groups []string, a slog.Attr) slog.Attr {
		a = withoutCredentials(groups, a)
		if known := advice.Load(); known != nil && a.Value.Kind() == slog.KindString {
			a.Value = slog.StringValue(known.Complete(a.Value.String()))
		}
		return a
	}
	if f, ok := w.(*os.File); ok {
		w = NonBlocking(f)
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: level, ReplaceAttr: replace}))
}

// SetLevel applies the log level of valid settings.
func SetLevel(level *slog.LevelVar, c *config.Config) {
	_ = level.UnmarshalText([]byte(c.Log.Level)) // the settings are valid
}

// withoutCredentials removes credentials from URLs in texts and errors.
func withoutCredentials(_ []string, a slog.Attr) slog.Attr {
	switch a.Value.Kind() {
	case slog.KindString:
		a.Value = slog.StringValue(human.Redact(a.Value.String()))
	case slog.KindAny:
		if err, ok := a.Value.Any().(error); ok {
			a.Value = slog.StringValue(human.Redact(err.Error()))
		}
	}
	return a
}

// writeTimeout is how long a write waits for the reader of the log.
const writeTimeout = 200 * time.Millisecond

// lossyWriter writes lines to a pipe, socket or terminal and never blocks for long, because a
// stalled reader must not stall a mount. It drops the lines that the reader does not accept in
// time, and reports their number before the next line. It is not safe for concurrent use.
type lossyWriter struct {
	fd    int
	plain bool // fd does not support RWF_NOWAIT
	lost  int  // lines lost since the last one that was written
	full  bool // the last line could not be written in time
}

// NonBlocking returns a writer that drops lines if the reader of a pipe, socket or terminal stalls.
// A regular file is returned as it is. The writer is not safe for concurrent use.
func NonBlocking(f *os.File) io.Writer {
	var st unix.Stat_t
	fd := int(f.Fd())
	if err := unix.Fstat(fd, &st); err != nil || st.Mode&unix.S_IFMT == unix.S_IFREG {
		return f
	}
	return &lossyWriter{fd: fd}
}

// Write writes one line. It returns no error, because there is no other place to report it.
func (l *lossyWriter) Write(line []byte) (int, error) {
	if l.lost > 0 {
		notice := fmt.Appendf(nil, "time=%s level=WARN msg=\"log lines were dropped because the log's reader was too slow\" lines=%d\n",
			time.Now().Format(time.RFC3339), l.lost)
		if !l.writeWhole(notice) {
			l.lost++
			return len(line), nil
		}
		l.lost = 0
	}
	if !l.writeWhole(line) {
		l.lost++
	}
	return len(line), nil
}

// writeWhole writes the whole line or nothing, and reports whether it wrote the line. Only a line
// longer than a page may be truncated.
func (l *lossyWriter) writeWhole(line []byte) bool {
	deadline := time.Now().Add(writeTimeout)
	for len(line) > 0 {
		wait := time.Until(deadline)
		if l.full {
			wait = 0
		}
		n, err := l.tryWrite(line, wait)
		switch {
		case err == unix.EINTR:
		case err == unix.EAGAIN && !l.full && time.Now().Before(deadline):
		case err != nil:
			l.full = true
			return false
		default:
			l.full = false
			line = line[n:]
		}
	}
	return true
}

// tryWrite makes one write, if the descriptor becomes writable within wait. It uses RWF_NOWAIT
// where possible, because another process may fill the same pipe between the poll and the write.
func (l *lossyWriter) tryWrite(line []byte, wait time.Duration) (int, error) {
	ready := []unix.PollFd{{Fd: int32(l.fd), Events: unix.POLLOUT}}
	if n, err := unix.Poll(ready, int(max(wait, 0).Milliseconds())); err != nil {
		return 0, err
	} else if n == 0 {
		return 0, unix.EAGAIN
	}
	if !l.plain {
		n, err := unix.Pwritev2(l.fd, [][]byte{line}, -1, unix.RWF_NOWAIT)
		if err != unix.EOPNOTSUPP && err != unix.ENOSYS && err != unix.ESPIPE {
			return n, err
		}
		l.plain = true
	}
	return unix.Write(l.fd, line)
}
