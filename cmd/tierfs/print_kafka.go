package main

import (
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// kafka prints the rows about the connection to Kafka, if the mount has one.
func (t statusTable) kafka(k *status.KafkaConnection) {
	if k == nil {
		return
	}
	text := "not read yet"
	if !k.Captured.IsZero() {
		text = fmt.Sprintf("%s%s, read %s ago", human.Quantity(k.Topics, "topic"),
			when(k.Groups > 0, " and "+human.Quantity(k.Groups, "group")),
			max(0, time.Since(k.Captured)).Round(time.Second))
	}
	text += when(!k.Saved.IsZero(), ", saved as of "+human.Time(k.Saved))
	t.row("cluster state", "%s%s", text, when(k.Error != "", "; "+printable(k.Error)))
	if k.RecoveryPoint.IsZero() && k.PointDelay == "" {
		return
	}
	text = "none yet"
	if !k.RecoveryPoint.IsZero() {
		text = "as of " + pointTime(k.RecoveryPoint) + when(k.Writer != "", ", by volume "+k.Writer)
	}
	t.row("recovery point", "%s%s", text, when(k.PointDelay != "", "; delayed: "+k.PointDelay))
}
