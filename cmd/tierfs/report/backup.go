package report

import (
	"fmt"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// backup prints the row about the continuous backup, or about what is at risk without it.
func (t statusTable) backup(s *status.Status) {
	switch {
	case s.Backup != nil:
		t.row("backup", "%s", backupText(s))
		for _, e := range s.BackupExcluded {
			t.row("not backed up", "%s", health.ExclusionText(e))
		}
		if s.Kafka == nil && s.Backup.State != "unsupported" && s.Backup.State != "deleting" {
			t.row("cluster state", "not saved: a lost cluster would lose group offsets, topic settings and ACLs; "+
				"set kafka.bootstrap_servers, and run `tierfs reload --restart`")
		}
	case s.Layout == string(layout.Kafka) || s.Layout == "":
		t.row("backup", "off: a lost cluster would lose the records that are not uploaded, compacted topics, group offsets, "+
			"topic settings and ACLs; see backup.enabled")
	default:
		t.row("backup", "off, and only available for Kafka: a lost cluster would lose the records that are not uploaded")
	}
}

func backupText(s *status.Status) string {
	b := s.Backup
	blocked := s.StaleSeconds > 0 || !s.Disk.StalledSince.IsZero()
	listIsUnreadable := b.AgeSeconds > 0 && b.Oldest == ""

	text := "all committed records are in the store"
	switch {
	case b.State == "unsupported":
		return Printable(b.Error)
	case !b.KeptUntil.IsZero():
		text = "off, because backup.enabled is not set; its tails are kept until " + b.KeptUntil.UTC().Format(time.RFC3339)
	case b.State == "deleting":
		text = "off, and its tails are being deleted from the store"
	case blocked || listIsUnreadable:
		text = fmt.Sprintf("unknown: records of the last %s may be in no store", secondsAsDuration(b.AgeSeconds))
	case b.AgeSeconds > 0:
		text = fmt.Sprintf("the oldest committed record that is in no store is %s old, in %s", secondsAsDuration(b.AgeSeconds), Printable(b.Oldest))
	case b.LastRound.IsZero():
		text = "no round is complete yet"
	case len(s.BackupExcluded) > 0:
		text = "up to date, except for the following topics"
	}
	return text + human.When(b.Packs > 0, fmt.Sprintf("; %s in %s", human.Size(b.Bytes), human.Quantity(b.Packs, "pack"))) +
		human.When(b.Error != "", "; "+Printable(b.Error))
}

// recoveryTest prints the result of the last recovery test.
func (t statusTable) recoveryTest(r *status.RecoveryTest) {
	switch {
	case r == nil:
	case r.State == "passed":
		t.row("recovery test", "passed at %s, for %s",
			human.Time(r.Time), human.Quantity(int64(r.Partitions), "partition"))
	default:
		t.row("recovery test", "%s: %s", strings.ReplaceAll(r.State, "_", " "), r.Why)
	}
}

// kafka prints the rows about the connection to Kafka, if the mount has one.
func (t statusTable) kafka(k *status.KafkaConnection) {
	if k == nil {
		return
	}
	text := "not read yet"
	if !k.Captured.IsZero() {
		text = fmt.Sprintf("%s%s, read %s ago", human.Quantity(k.Topics, "topic"),
			human.When(k.Groups > 0, " and "+human.Quantity(k.Groups, "group")),
			max(0, time.Since(k.Captured)).Round(time.Second))
	}
	text += human.When(!k.Saved.IsZero(), ", saved as of "+human.Time(k.Saved))
	t.row("cluster state", "%s%s", text, human.When(k.Error != "", "; "+Printable(k.Error)))
	if k.RecoveryPoint.IsZero() && k.PointDelay == "" {
		return
	}
	text = "none yet"
	if !k.RecoveryPoint.IsZero() {
		text = "as of " + PointTime(k.RecoveryPoint) + human.When(k.Writer != "", ", by volume "+k.Writer)
	}
	t.row("recovery point", "%s%s", text, human.When(k.PointDelay != "", "; delayed: "+k.PointDelay))
}
