package report

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// encryption prints the rows about encryption, if the volume or its store uses it.
func (t statusTable) encryption(s *status.Status) {
	e := s.Encryption
	if e == nil {
		return
	}
	t.row("encryption", "%s%s%s", strings.ReplaceAll(e.State, "_", " "), human.When(e.Key != "", ", key "+e.Key), human.When(e.Error != "", ", but the key is missing or wrong"))
	if d := e.Data; d != nil {
		t.row("encrypted", "%s of %s in the store%s", human.Segments(d.Segments, d.Bytes), human.Size(s.Stored.SegmentBytes),
			human.When(d.Segments > 0 && len(d.Keys) > 0, ", with "+strings.Join(d.Keys, " or ")))
	}
	if e.NoRecoveryKey {
		t.row("recovery key", "none, so the data is lost with its only identity; add one with `tierfs keys new FILE` and `tierfs keys add RECIPIENT %s`",
			health.Advice(s).From())
	}
}

// Keys prints the store keys with their recipients, and then done unless it is empty.
func Keys(w io.Writer, keys []keystore.Info, done string) error {
	var b strings.Builder
	for _, k := range keys {
		if k.Error != "" {
			fmt.Fprintf(&b, "%s  unreadable: %s\n", k.Name, k.Error)
			continue
		}
		fmt.Fprintf(&b, "%s  %s%s, created %s\n", k.Name, strings.ReplaceAll(k.State, "decrypt_only", "readable (this identity is not a writer)"),
			human.When(k.Generation > 0, fmt.Sprint(", generation ", k.Generation)), human.Minute(k.Created))
		for _, r := range k.Recipients {
			fmt.Fprintf(&b, "  recipient %s%s\n", r, human.When(slices.Contains(k.Writers, r), " (writer)"))
		}
	}
	_, err := io.WriteString(w, b.String()+human.When(done != "", done+"\n"))
	return err
}

// RescueAdvice describes the result of a rescue, and the next steps.
func RescueAdvice(r admin.RescuedKeys) string {
	text := fmt.Sprintf("rewrote %s; the identity of %s opens the store keys\n", human.Quantity(int64(r.Keys), "key"), r.Recipients)
	if len(r.FormerWriters) > 0 {
		text += "these recipients can now only decrypt, because the daemon has never read their identities: " + strings.Join(r.FormerWriters, " ") + "\n"
	}
	text += "copy the identity to the other brokers, run `tierfs reload` there, and keep a copy on another machine\n"
	if len(r.LostWriters) > 0 {
		text += "then run `tierfs keys remove " + strings.Join(r.LostWriters, " ") + " --from STORE`; until then, `tierfs keys add` and `tierfs keys rotate` refuse to run\n"
	}
	return text
}
