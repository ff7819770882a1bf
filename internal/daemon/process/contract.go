package process

import (
	"log/slog"

	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
)

// Env is what a process provides to the daemon that it starts.
type Env struct {
	Options
	Keeper *supervisor.Keeper
	Log    *slog.Logger
	Level  *slog.LevelVar // of Log
	Cores  int            // the CPU cores that the process may use, which GOMAXPROCS can exceed
	Step   func(string)   // see volume.Options.Step; nil unless a test has set crash points

	link *supervisorLink
}

// NotifyStopping tells the supervisor that the mount is gone, and that the daemon is closing.
func (e Env) NotifyStopping() { e.link.notify("stopping", e.Keeper.Stopping) }

// Daemon is what a process needs of a daemon that has started. All fields must be set.
type Daemon struct {
	Server   *fs.Server
	Upgrader *Upgrader

	// Describe returns the log line about the startup.
	Describe func() (message string, args []any)
	// Watch starts the monitors that run until the server ends, and returns the function that stops them.
	Watch func() (stop func())
	// Reload reloads the settings, and logs the result. Calls may overlap.
	Reload func()
	// Unmount fails while a process uses the mount. It does not wait for End.
	Unmount func() error
	// End is called once, when the server has ended or failed. Its error is that of the process.
	End func() error
}
