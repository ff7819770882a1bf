// Package alert turns log lines into problems of `tierfs status`.
//
// A warning or an error that needs an operator, and that has no rule of its own in package health,
// gets one more argument: [Ongoing] or [Event]. The argument does not appear in the log. A logger
// from [Watch] remembers such lines, so the code that logs needs no other connection to the status.
package alert

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// EventLifetime is how long an event is reported after its last occurrence.
const EventLifetime = time.Hour

// Alert is a condition or an event that has been logged.
type Alert struct {
	Condition   string // the name given to Ongoing, or "" for an event
	Message     string
	Detail      string // the attributes of the last line
	Since, Last time.Time
}

// mark is the value of the attributes of this package. Handlers omit it, as any empty group.
type mark struct{ condition string }

func (mark) LogValue() slog.Value { return slog.GroupValue() }

// Ongoing marks a line about a condition that lasts until [Clear] is called with the same name.
func Ongoing(condition string) slog.Attr { return slog.Any("alert", mark{condition}) }

// Event marks a line about something that has happened, or whose end tierfs does not observe.
func Event() slog.Attr { return slog.Any("alert", mark{}) }

// Watch returns a logger that writes to log and remembers marked lines, whatever the log level.
func Watch(log *slog.Logger) *slog.Logger {
	return slog.New(handler{log.Handler(), &board{alerts: map[string]Alert{}}})
}

// Clear ends a condition. It does nothing unless log is derived from the result of [Watch].
func Clear(log *slog.Logger, condition string) {
	if h, ok := log.Handler().(handler); ok {
		h.board.mu.Lock()
		defer h.board.mu.Unlock()
		delete(h.board.alerts, condition)
	}
}

// Active returns the conditions and the recent events of a watched logger, oldest first.
func Active(log *slog.Logger) []Alert {
	h, ok := log.Handler().(handler)
	if !ok {
		return nil
	}
	h.board.mu.Lock()
	defer h.board.mu.Unlock()
	h.board.expire(time.Now())
	return slices.SortedFunc(maps.Values(h.board.alerts), func(a, b Alert) int {
		return cmp.Or(a.Since.Compare(b.Since), strings.Compare(a.Message, b.Message))
	})
}

// board has the alerts of a logger and of those derived from it.
type board struct {
	mu     sync.Mutex
	alerts map[string]Alert // by condition, or by the message of an event; guarded by mu
}

func (b *board) expire(now time.Time) {
	maps.DeleteFunc(b.alerts, func(_ string, a Alert) bool {
		return a.Condition == "" && now.Sub(a.Last) >= EventLifetime
	})
}

// note records a line if it is marked.
func (b *board) note(r slog.Record) {
	var found *mark
	var details []string
	for attr := range r.Attrs {
		if m, ok := attr.Value.Any().(mark); ok {
			found = &m
		} else if attr.Key != "" {
			details = append(details, attr.String())
		}
	}
	if found == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.expire(r.Time)
	key := cmp.Or(found.condition, r.Message)
	since := cmp.Or(b.alerts[key].Since, r.Time)
	b.alerts[key] = Alert{Condition: found.condition, Message: r.Message, Detail: strings.Join(details, " "), Since: since, Last: r.Time}
}

type handler struct {
	next  slog.Handler
	board *board
}

func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn || h.next.Enabled(ctx, level)
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelWarn {
		h.board.note(r)
	}
	if !h.next.Enabled(ctx, r.Level) {
		return nil
	}
	return h.next.Handle(ctx, r)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.next.WithAttrs(attrs), h.board}
}

func (h handler) WithGroup(name string) slog.Handler { return handler{h.next.WithGroup(name), h.board} }
