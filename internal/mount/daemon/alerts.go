package daemon

import (
	"log/slog"
	"strings"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/objstore/location"
)

// alerts returns the log lines that need an operator, each in one line and without credentials.
func (d *daemon) alerts() (list []admin.Alert) {
	for _, a := range alert.Active(d.log) {
		detail := location.Redact(strings.Join(strings.Fields(a.Detail), " "))
		list = append(list, admin.Alert{Condition: a.Condition, Message: a.Message, Detail: detail, Since: a.Since})
	}
	return list
}

// reloadAlert marks a reload whose error no command has printed. A sidecar has its own problem for
// that, settings-not-applied.
func (d *daemon) reloadAlert() slog.Attr {
	if d.cfg.Mount.Sidecar {
		return slog.Attr{}
	}
	return alert.Ongoing("reload")
}
