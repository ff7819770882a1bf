//go:build system

package crash

// These steps are reached only with the backup: when a topic is deleted, and when its period is
// over. The last two are reached only if the disk has lost the tombstones.
var (
	keepingSteps  = []string{"keep:save", "keep:put"}
	expiringSteps = []string{"keep:delete", "keep:unlink", "keep:registry", "keep:tombstone"}
)

// tailSteps create and remove the file that says that the store may have tails of the volume.
var tailSteps = []string{"tails:set", "tails:clear"}

// attachSteps are reached while a mount prepares a plan and discards it again. A volume reaches the
// first of them only once.
var attachSteps = []string{
	"plant:plan", "hold:registry", "hold:intents", "hold:adopt", "plant:copy-intent", "plant:copy", "plant:make",
	"plant:fresh", "plant:note", "plant:rename", "hold:intents-gone", "plant:uproot", "plant:plan-gone",
}

// sharingSteps are reached only by volumes that share objects.
var sharingSteps = []string{"share:look", "share:registry", "share:hold", "retire:release"}
