package process

import (
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// supervisorLink keeps a daemon's supervisor informed, and replaces a supervisor that has died.
type supervisorLink struct {
	keeper  *supervisor.Keeper
	environ []string // for a new supervisor
	log     *slog.Logger
}

func (l *supervisorLink) notify(what string, send func() error) {
	if err := send(); err != nil {
		l.log.Warn("cannot notify the supervisor", "what", what, "err", err)
	}
}

// verify checks that systemd, if it is the supervisor, has the mount's descriptors, and starts a
// supervisor process otherwise. It must precede the report of readiness, which starts the broker.
func (l *supervisorLink) verify() {
	err := l.keeper.WatchStore()
	if err == nil {
		return
	}
	if l.keeper.Kind() == supervisor.Systemd {
		l.log.Warn("tierfs will not notice if systemd closes its file descriptor store", "err", err)
		return
	}

	why := human.OneLine(err)
	l.log.Warn("systemd cannot be the supervisor, so tierfs starts its own", "because", why)
	if err := KeepText(l.keeper, keptWhy, []byte(why)); err != nil {
		l.log.Warn("the status will not show why systemd is not the supervisor", "err", err)
	}
	l.replace() // after a failure, Daemon.wait finds no supervisor and retries
}

// SupervisorStatus describes the current supervisor.
func (e Env) SupervisorStatus() status.Supervisor {
	return status.Supervisor{Kind: string(e.Keeper.Kind()), PID: e.Keeper.PID(), Why: KeptText(e.Keeper, keptWhy)}
}

// sendHeartbeats sends heartbeats to the supervisor until quit is closed. It calls alive before
// each heartbeat. alive takes the locks of the in-memory tables, so a deadlock stops the heartbeats
// but a hung store or disk does not.
func (l *supervisorLink) sendHeartbeats(quit <-chan struct{}, checkLiveness func()) {
	for {
		every := l.keeper.BeatEvery() // a new supervisor may use another interval
		if every <= 0 {
			every = supervisorBackoff
		}
		select {
		case <-quit:
			return
		case <-time.After(every):
		}
		checkLiveness()
		l.notify("a heartbeat", l.keeper.Beat)
	}
}

// supervisorBackoff is how long a daemon without a supervisor waits before it retries.
const supervisorBackoff = 5 * time.Second

// replace starts a new supervisor after the old one has died. If that fails, the daemon
// continues to serve, but the mount would not survive its death. The returned channel then fires
// when it is time to retry.
func (l *supervisorLink) replace() (again <-chan time.Time) {
	err := l.keeper.Adopt([]string{os.Args[0], "holder"}, l.environ)
	switch {
	case err == nil:
		l.log.Info("started a new supervisor", "pid", l.keeper.PID())
	case !errors.Is(err, supervisor.ErrStopping):
		l.log.Error("there is no supervisor: if this process dies, the mount fails", "err", err)
		return time.After(supervisorBackoff)
	}
	return nil
}
