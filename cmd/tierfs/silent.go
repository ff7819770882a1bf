package main

import (
	"fmt"
	"time"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/human"
)

// silentText describes a silent volume in one line.
func silentText(v admin.SilentVolume, now time.Time) string {
	state, pins := "no heartbeat", "pinned bytes not counted yet"
	if v.Unmounted {
		state = "unmounted"
	}
	if !v.Counted.IsZero() {
		pins = "pins " + human.Size(v.PinnedBytes)
	}
	if v.Earlier {
		return fmt.Sprintf("an earlier disk of %s: replaced, no heartbeat for %s, %s; see `tierfs gc --earlier`", v.Name, duration(now.Sub(v.Since)), pins)
	}
	return fmt.Sprintf("%s%s%s: %s for %s, %s; if it is permanently gone, see `tierfs gc`",
		v.Name, when(v.Node != "", ", node "+v.Node), when(v.Clone, ", a clone"), state, duration(now.Sub(v.Since)), pins)
}
