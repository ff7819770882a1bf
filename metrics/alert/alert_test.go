package alert

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestConditionsAndEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := Watch(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelError})))
		want := func(messages string) {
			t.Helper()
			var got []string
			for _, a := range Active(log) {
				got = append(got, a.Message+": "+a.Detail)
			}
			if strings.Join(got, "; ") != messages {
				t.Errorf("got %q, want %q", got, messages)
			}
		}
		began := time.Now()
		log.Error("not marked")
		log.With("part", "a").Warn("cannot list", "err", errors.New("first"), Ongoing("listing"))
		time.Sleep(time.Minute)
		log.Warn("cannot list", "err", errors.New("second"), Ongoing("listing"))
		log.Error("lost", "file", "f", Event())
		want("cannot list: err=second; lost: file=f")
		if since := Active(log)[0].Since; !since.Equal(began) {
			t.Errorf("the condition began at %v, want %v", since, began)
		}
		if text := out.String(); strings.Contains(text, "cannot list") || !strings.HasSuffix(text, "msg=lost file=f\n") {
			t.Errorf("the log:\n%s", text)
		}
		time.Sleep(EventLifetime)
		want("cannot list: err=second")
		Clear(log.With("part", "b"), "listing")
		want("")
	})
}
