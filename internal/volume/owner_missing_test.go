package volume

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// gc deletes the owner object of a lost volume, while other replicas keep its shared segments. Another
// directory of that volume must not become the owner then, because it may have other records.
func TestMissingOwnerIsNotInherited(t *testing.T) {
	for name, diverge := range map[string]func(w *world){
		"a copy that is mounted afterwards": func(w *world) {
			w.close()
			identity := filepath.Join(w.path, backing.StateDir, backing.VolumeFile)
			content, err := os.ReadFile(identity)
			w.do(err)
			w.do(os.WriteFile(identity+".copy", content, 0o600))
			w.do(os.Rename(identity+".copy", identity)) // a copy has another inode
			w.open()
		},
		"a snapshot whose mount was refused": func(w *world) {
			epoch, err := os.ReadFile(filepath.Join(w.path, ".tierfs/epoch"))
			w.do(err)
			w.reopen()
			claimed(w)
			w.close()
			w.write(".tierfs/epoch", epoch)
			w.open()
			if err := w.v.Owner.Check(w.t.Context()); !errors.Is(err, ownership.ErrNotOwner) {
				w.t.Fatalf("got %v, want ErrNotOwner", err)
			}
			w.reopen()
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newWorld(t, 3)
				claimed(w)
				w.do(w.upload("t-0", 0))
				diverge(w)
				w.do(w.store.Delete(t.Context(), w.v.Owner.OwnerKey()))
				_ = w.v.Owner.Check(t.Context()) // begins the grace period
				time.Sleep(ownership.MissingGrace)
				if err := w.v.Owner.Check(t.Context()); !errors.Is(err, ownership.ErrNotOwner) || !strings.Contains(err.Error(), "take-ownership") {
					t.Fatalf("got %v, want a refusal with its remedy", err)
				}
				w.do(w.v.Owner.Take(t.Context(), false))
			})
		})
	}
}
