package health

import (
	"fmt"

	"github.com/tierfs/tierfs/internal/broker/kafkalimits"
	"github.com/tierfs/tierfs/metrics/status"
)

// ReadOnlySys returns the warning about a /sys that tierfs cannot write to. `tierfs doctor` prints
// it before there is a mount, too.
func ReadOnlySys() status.Problem {
	return status.Problem{
		Problem: "/sys is read-only for tierfs, so it cannot configure the kernel's write-back cache and read-ahead: appends and reads of evicted data are slower",
		Fix: "make /sys writable: run the container with --privileged, in a pod also mount the hostPath /sys, remove ProtectKernelTunables from the systemd unit, or run `mount -o remount,rw /sys`; " +
			"a running mount must then be unmounted and mounted again",
	}
}

// SupervisorName returns the kind of a supervisor and its process id, such as "systemd 1".
func SupervisorName(s status.Supervisor) string {
	if s.PID == 0 {
		return s.Kind
	}
	return fmt.Sprintf("%s %d", s.Kind, s.PID)
}

func sysReadOnly(m mount) finding {
	if !m.Host.SysReadOnly {
		return finding{}
	}
	p := ReadOnlySys()
	return finding{problem: p.Problem, fix: p.Fix}
}

func memoryLimit(m mount) finding {
	h := m.Host
	limit := fmt.Sprintf("the memory limit is now %s (%s)", size(h.MemoryLimit), h.MemoryLimitFile)
	switch h.MemoryNeeds {
	case status.NeedsMemory:
		return finding{problem: limit + ", which is below the minimum for a mount: writes may hang", fix: "raise the limit; docs/reference/sizing.md#memory says how much is needed"}
	case status.NeedsRemount:
		return finding{
			problem: limit + ", and this kernel cannot shrink the write-back cache to fit: writes may hang",
			fix:     "raise the limit, or stop the broker, unmount, and mount again under this limit",
		}
	case status.NeedsTakeover:
		return finding{
			problem: limit + ", but the buffers for reads of evicted data were sized for a higher limit: many concurrent reads can exhaust the memory",
			fix:     m.command("reload --restart") + " restarts the daemon with smaller buffers while the broker keeps running; or raise the limit",
		}
	}
	return finding{}
}

// brokerLimits finds a broker that is near its limit of open files or memory mappings.
func brokerLimits(m mount) finding {
	if m.BrokerLimits == nil {
		return finding{}
	}
	needs, fix := kafkalimits.Compare(*m.BrokerLimits, m.BrokerLimits.Segments)
	if fix == "" {
		return finding{}
	}
	return finding{problem: "Kafka can crash at a limit of its process, against which evicted segments count too: " + needs, fix: fix}
}
