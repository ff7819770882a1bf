package accident

import (
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
	"github.com/tierfs/tierfs/internal/testutil/kafkasim"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
	"github.com/tierfs/tierfs/metrics/status"
)

// A Level is where one plan runs: in the simulation, or on real mounts. Its methods fail the test if the
// level itself cannot continue.
type Level interface {
	// Dir is an empty directory for the plan's files.
	Dir() string
	// Files is the file system as root sees it.
	Files() vfs.Files
	// Period is retention.delete_grace and the interval of the manifests, and half that of the backup.
	Period() time.Duration
	// Poll calls done until it returns true, and returns false after a time that no passing plan needs.
	Poll(done func() bool) bool

	StartKafka(clusterID string, brokers int) *fakekafka.Cluster
	StartBroker(dir string, as kafkasim.Identity, topicIDs map[string]string) (*kafkasim.Broker, error)
	NewTierfs(Volume) Tierfs

	// Keys and Object read the store without tierfs.
	Keys() []string
	Object(key string) (data []byte, exists bool)
	// RefuseWrites makes the objects below a prefix read-only.
	RefuseWrites(prefix string) (undo func())
}

// StorePrefix is store.prefix.
const StorePrefix = "tierfs"

// A Host is a level with real users and disks, which some controls need.
type Host interface {
	Level
	// Shell runs a script in a directory.
	Shell(dir, script string) error
	// MountDisk mounts a new file system on a directory, and Freeze blocks the writes to it.
	MountDisk(dir string)
	Freeze(dir string) (thaw func())
}

func (w *world) host() Host { return w.level.(Host) }

// A Volume describes a log directory that is not mounted yet.
type Volume struct {
	Name, Dir string
	Settings  string // TOML without the sections store and mount
	Writes    string // mount.writes, which the simulation ignores
}

// Tierfs has the commands for one log directory.
type Tierfs interface {
	// Mount returns the message with which tierfs refuses a directory.
	Mount() error
	Unmount() error
	// Close unmounts if necessary.
	Close() error
	// Log returns what the daemons have logged.
	Log() string

	Status() (status.Status, error)
	// LastStatus does not wait for the disk, so its result may be old.
	LastStatus() (status.Status, error)
	Segments(partition string) ([]admin.Segment, error)
	Pause(paused bool) error
	Evict(all bool) Result

	// Repair is `tierfs check --repair`.
	Repair(decisions ...check.Decision) Result
	Restore(older bool) Result
	Cat(Cat) Result
}

// Cat has the arguments of `tierfs cat`.
type Cat struct {
	Topic, Cluster string
	At             time.Time
	IncludeRemoved bool
}

// Result is what a command has printed, and its exit status.
type Result struct {
	Stdout, Stderr string
	Code           int
}
