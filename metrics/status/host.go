package status

// Host describes the limits that the machine or the container imposes on the daemon.
type Host struct {
	// SysReadOnly is set if the daemon cannot write to /sys, or could not when it started.
	SysReadOnly bool `json:"sys_read_only,omitempty"`
	// MemoryLimit is the lowest cgroup limit on the daemon's memory in bytes, or 0 if there is none.
	MemoryLimit     int64  `json:"memory_limit,omitempty"`
	MemoryLimitFile string `json:"memory_limit_file,omitempty"`
	// MemoryNeeds is empty if the mount fits MemoryLimit. Otherwise it is the action that makes it fit.
	MemoryNeeds string `json:"memory_needs,omitempty"`
	// ClockSkewSeconds is by how much this machine's clock is ahead of the store's, or 0 if they agree
	// within a minute. ClockStepSeconds is by how much it has stepped forward in the last hour. Both
	// can be negative.
	ClockSkewSeconds float64 `json:"clock_skew_seconds,omitempty"`
	ClockStepSeconds float64 `json:"clock_step_seconds,omitempty"`
}

// Values of [Host.MemoryNeeds].
const (
	NeedsMemory   = "memory"   // a higher limit
	NeedsRemount  = "remount"  // a new mount
	NeedsTakeover = "takeover" // a new daemon
)
