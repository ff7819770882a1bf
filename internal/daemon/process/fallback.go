package process

import (
	"errors"
	"log/slog"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Some settings apply only in the next daemon. If that daemon could not start with them, neither
// could its successors, and the mount would end. A reload therefore also keeps the settings that
// are known to work, and the changed ones get a single try.
const (
	keptFallback = "fallback" // memfd with the settings of the daemon that has reloaded, as TOML
	keptTried    = "tried"    // exists once a daemon has begun to start with the changed settings
)

const noFallback = "tierfs cannot return to the previous settings if the changed ones fail"

// ReloadCondition names the alert about settings that could not be applied. The next successful
// reload ends it.
const ReloadCondition = "reload"

// KeepReloaded passes the result of a reload to the supervisor: the settings that are in effect now,
// and those for the next daemon. It keeps the latter even if the supervisor can take no fallback.
func KeepReloaded(keeper *supervisor.Keeper, now, later *config.Config) error {
	var err error
	if len(now.Changes(later, nil)) == 0 {
		err = keeper.Drop(keptFallback)
	} else {
		err = keepSettings(keeper, keptFallback, now)
	}
	return errors.Join(err, keepSettings(keeper, keptSettings, later))
}

// startupSettings returns the settings with which this daemon starts. A fallback that is unusable
// must not keep the daemon from starting.
func startupSettings(keeper *supervisor.Keeper, log *slog.Logger) (*config.Config, error) {
	c, err := settingsOf(keeper, keptSettings)
	if err != nil {
		return nil, err
	}
	if !keeper.Has(keptFallback) {
		return c, nil
	}

	if !keeper.Has(keptTried) {
		tried, err := keptMemfd(keeper, keptTried)
		if err != nil {
			log.Warn(noFallback, "err", err)
			return c, nil
		}
		return c, tried.Close()
	}

	fallback, err := settingsOf(keeper, keptFallback)
	if err != nil { // after a downgrade, the fallback can have a setting that this version does not know
		log.Warn(noFallback, "err", err)
		return c, nil
	}
	log.Error("a new daemon could not start with the changed settings, so the previous ones stay in use",
		"not_applied", settings.Reloaded(fallback.Changes(c, nil)).AtUpgrade, alert.Ongoing(ReloadCondition))
	return fallback, keepSettings(keeper, keptSettings, fallback)
}

// DropFallback records that this daemon has started with its settings. The daemon must not accept
// a reload yet, because that keeps its own fallback.
func (e Env) DropFallback() {
	err := errors.Join(e.Keeper.Drop(keptFallback), e.Keeper.Drop(keptTried))
	if err != nil {
		e.Log.Warn("the next daemon may return to earlier settings", "err", err)
	}
}
