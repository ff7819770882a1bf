package main

import (
	"fmt"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/human"
)

// backup prints the row about the continuous backup, if the mount has one.
func (t statusTable) backup(b *admin.Backup) {
	if b != nil {
		t.row("backup", "%s", backupText(b))
	}
}

func backupText(b *admin.Backup) string {
	text := "all committed records are in the store"
	switch {
	case b.State == "unsupported":
		return printable(b.Error)
	case b.State == "deleting":
		text = "off, and its tails are being deleted from the store"
	case b.AgeSeconds > 0:
		text = fmt.Sprintf("the oldest committed record that is in no store is %s old, in %s", secondsAsDuration(b.AgeSeconds), printable(b.Oldest))
	case b.LastRound.IsZero():
		text = "no round is complete yet"
	}
	return text + when(b.Packs > 0, fmt.Sprintf("; %s in %s", human.Size(b.Bytes), human.Quantity(b.Packs, "pack"))) +
		when(b.Error != "", "; "+printable(b.Error))
}
