// Package bugtest ends a test binary when tierfs logs a bug of its own, which a mount survives.
package bugtest

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
)

// Fatal returns a logger that writes to log, which may be nil, and crashes at the report of a bug.
func Fatal(log *slog.Logger) *slog.Logger {
	if log == nil {
		return slog.New(handler{})
	}
	return slog.New(slog.NewMultiHandler(handler{}, log.Handler()))
}

type handler struct{}

func (handler) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelError }
func (h handler) WithAttrs([]slog.Attr) slog.Handler             { return h }
func (h handler) WithGroup(string) slog.Handler                  { return h }

func (handler) Handle(_ context.Context, r slog.Record) error {
	if !strings.Contains(r.Message, "this is a bug in tierfs") {
		return nil
	}
	text := r.Message
	for a := range r.Attrs {
		text += fmt.Sprint("\n", a)
	}
	// The FUSE server would recover a panic of this goroutine, and only respond with EIO.
	go panic(text)
	select {}
}
