package health

import (
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
)

// notOwner gives each cause its own advice, because the fix for one can do harm after another.
func notOwner(m mount) finding {
	if m.Owner || !m.Disowned {
		return finding{}
	}
	because := func(reason error) bool { return strings.Contains(m.OwnerWhy, reason.Error()) }
	take := m.command("take-ownership")
	f := finding{detail: m.OwnerWhy}
	switch {
	case because(backing.ErrLocation):
		f.problem = "the settings name a different bucket or prefix than this volume has recorded"
		f.fix = "correct the settings, unmount, and mount again; if the change is intended, " + take +
			" shows what would change and asks for confirmation"
	case because(backing.ErrDiskReplaced):
		f.problem = "this disk is new, and the name " + m.VolumeName + " (store.volume) still belongs to the broker's previous disk"
		f.fix = "if the mount of that disk has stopped for good, run " + take + " on the broker; if that disk had the only replica of a partition, " +
			"restore it instead, as docs/recover.md#a-lost-disk describes"
	case because(backing.ErrNameTaken):
		f.problem = "the name " + m.VolumeName + " (store.volume) belongs to another disk"
		f.fix = "if this disk replaces that one, format it for Kafka and run " + take + ", which may refuse until 15 minutes " +
			"after that disk's last heartbeat; otherwise mount a new directory with a store.volume of its own"
	case because(backing.ErrOwnerMissing):
		f.problem = "the volume's owner object is gone from " + m.Store.Location + ", so objects were deleted there, or it is the wrong store"
		f.fix = "keep this disk as it is, and check the store's endpoint or mount; if objects were deleted, restore their previous versions " +
			"as docs/reference/recipes.md#deleted-objects describes, and the mount resumes by itself"
	default:
		f.problem = "another mount owns this volume, or the store has a newer state of the volume"
		f.fix = "if the disk was rolled back to a snapshot or a backup, stop the broker, unmount, and " +
			"run `tierfs restore --older --from STORE DIR`; if no other machine uses this volume, " + take +
			" explains the conflict and takes ownership; otherwise stop one of the two mounts"
	}
	f.problem += ": this mount uploads and evicts nothing, and the disk fills up"
	return f
}
