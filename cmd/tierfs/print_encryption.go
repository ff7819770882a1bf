package main

import (
	"strings"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// encryption prints the rows about encryption, if the volume or its store uses it.
func (t statusTable) encryption(s *status.Status) {
	e := s.Encryption
	if e == nil {
		return
	}
	t.row("encryption", "%s%s%s", strings.ReplaceAll(e.State, "_", " "), when(e.Key != "", ", key "+e.Key), when(e.Error != "", ", but the key is missing or wrong"))
	if d := e.Data; d != nil {
		t.row("encrypted", "%s of %s in the store%s", human.Segments(d.Segments, d.Bytes), human.Size(s.Stored.SegmentBytes),
			when(d.Segments > 0 && len(d.Keys) > 0, ", with "+strings.Join(d.Keys, " or ")))
	}
	if e.NoRecoveryKey {
		t.row("recovery key", "none, so the data is lost with its only identity; add one with `tierfs keys new FILE` and `tierfs keys add RECIPIENT %s`",
			health.Advice(s).From())
	}
}
