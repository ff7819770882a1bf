package main

import (
	"fmt"
	"time"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/silent"
)

// silentList converts the silent volumes for the status.
func silentList(volumes []silent.Volume) (list []admin.SilentVolume) {
	for _, v := range volumes {
		list = append(list, admin.SilentVolume{
			Name: v.Name, Node: v.Node, Since: v.Since, Unmounted: v.Unmounted, Clone: v.Clone, Earlier: v.Earlier,
			PinnedBytes: v.Pinned, Counted: v.Counted,
		})
	}
	return list
}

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
