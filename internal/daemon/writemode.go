package daemon

import (
	"context"
	"fmt"

	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/daemon/writebackguard"
	"github.com/tierfs/tierfs/internal/human"
)

// Write modes.
const (
	automatic = "auto"      // only in the settings
	through   = "through"   // each write reaches the backing file before it returns
	writeback = "writeback" // writes go through the kernel's write-back cache
)

// writeMode is the write mode of a mount, with the reason if write-back could not be used.
type writeMode struct {
	mode string // through or writeback
	why  string // empty if the mode was configured, or is writeback for replicated data
	// guarded is set in a writeback mount that flushes its unreplicated partitions.
	guarded *writebackguard.Monitor
}

// reason returns the explanation of the mode for the status, or "".
func (m writeMode) reason() string {
	if m.guarded == nil {
		return m.why
	}

	partition, isFragile := m.guarded.Guarded()
	switch {
	case partition == "":
		return ""
	case isFragile:
		return writebackguard.DescribeFragile(partition) + ", so its writes are flushed at once; a new mount would write through"
	}
	return partition + " has no other in-sync replica, so its writes are flushed at once"
}

// newCluster returns the cluster whose replication decides the write mode, or nil if the settings
// name a mode or no broker.
func (d *daemon) newCluster() *writebackguard.Cluster {
	c := d.cfg
	if c.Mount.Writes != automatic || c.Kafka.BootstrapServers == "" {
		return nil
	}
	return &writebackguard.Cluster{
		Kafka: kafkaclient.ReplicaReader{Bootstrap: c.Kafka.BootstrapServers, CommandConfig: c.Kafka.CommandConfig},
		Root:  d.dir.FD,
	}
}

// replicationObjection returns why the write-back cache could lose acknowledged records, or "" if
// a second broker has them even during the restart of another.
func (d *daemon) replicationObjection(ctx context.Context) string {
	broker, err := backing.BrokerOf(d.dir.FD, settings.Layout(d.cfg), d.cfg.Mount.GenericQuietTime.Std())
	switch {
	case err != nil:
		return "the layout is unknown: " + err.Error()
	case broker == nil:
		return "the directory had no broker's files at the mount, so its replication is unknown"
	case broker.Kind() != layout.Kafka:
		return fmt.Sprintf("the replication of the %s layout is unknown", broker.Kind())
	case d.cluster == nil:
		return "kafka.bootstrap_servers is not set, so the replication is unknown"
	}
	return d.cluster.Objection(ctx, broker)
}

// watchReplication creates the monitor of the partitions' replicas, and a guard if the mount has the
// write-back cache.
func (d *daemon) watchReplication(o *fs.Options) {
	if d.cluster == nil {
		return
	}

	d.replicas = writebackguard.NewMonitor(d.cluster, d.volume, d.log)
	if o.Writeback {
		d.guard = writebackguard.NewGuard(d.replicas, d.guardFlusher.WriteBack)
		o.Guard = d.guard
	}
}

// writebackAllowed reports whether the mount may use the write-back cache, judged by the conditions
// that are known before the volume is open. If not, why gives the reason. A takeover keeps the mode
// of the existing mount.
func (d *daemon) writebackAllowed(ctx context.Context) (allowed bool, why string) {
	switch {
	case d.takeover:
		_, reply := d.table.Init()
		return fs.UsesWritebackCache(reply), process.KeptText(d.keeper, process.KeptWritesWhy)
	case d.cfg.Mount.Writes == through:
		return false, ""
	case d.keeper.Kind() == supervisor.None:
		return false, "there is no supervisor, so dirty pages would be lost if the daemon died"
	}

	why = hostObjection(d.dir.FD, d.sysWasReadOnly)
	if why == "" && d.cfg.Mount.Writes != writeback {
		why = d.replicationObjection(ctx)
	}
	return why == "", why
}

// hostObjection returns why this process cannot use the write-back cache for a backing directory, or "".
func hostObjection(root int, sysReadOnly bool) string {
	switch {
	case sysReadOnly:
		return "/sys is read-only, so tierfs cannot limit the kernel's dirty pages"
	case !fs.Lockable():
		return "memory cannot be locked; raise LimitMEMLOCK"
	case preflight.QuotaRefuses(root):
		return "the backing disk enforces quotas, and a quota error during write-back could not be reported to the broker"
	case preflight.FileSizeLimited():
		return "this process has a file size limit; set LimitFSIZE=infinity"
	}
	return ""
}

// noWriteback returns the error of a mount whose settings require the write-back cache.
func noWriteback(why string) error {
	return fmt.Errorf("mount.writes = %q: %s; use \"auto\" or \"through\"", writeback, why)
}

// useWriteback makes the final decision on the write-back cache once the volume is open. In
// addition to writebackAllowed, it requires a reserve that can absorb the dirty pages.
func (d *daemon) useWriteback() (bool, string) {
	switch {
	case d.maxDirty == 0:
		return false, d.writes.why
	case !d.takeover && d.volume.Disk.Reserve.ForWriteback() < d.maxDirty:
		return false, fmt.Sprintf("the disk has too little free space to reserve %s for the kernel's dirty pages", human.Size(d.maxDirty))
	}
	return true, ""
}

// recordWriteMode records the write mode that the mount got, and the reason if it is not writeback.
// It fails if the settings require writeback and a new mount did not get it.
func (d *daemon) recordWriteMode(why string) error {
	d.writes = writeMode{mode: through, why: why}
	switch {
	case d.server == nil: // the mount was not attempted
	case d.server.Writeback():
		d.writes = writeMode{mode: writeback, guarded: d.replicas}
		if d.cfg.Mount.Writes == automatic && d.replicas == nil { // only a takeover gets here
			d.writes.why = "kept from an earlier version, although the replication is unknown; a new mount would write through"
		}
	case why != "" || d.cfg.Mount.Writes == through || d.takeover:
	default:
		d.writes.why = "the kernel did not enable the write-back cache"
	}
	if d.writes.mode == through && d.volume != nil {
		d.volume.Disk.Reserve.NoWriteback()
	}
	if d.cfg.Mount.Writes == writeback && d.writes.mode != writeback && !d.takeover {
		return noWriteback(d.writes.why)
	}
	if d.writes.why == "" || d.takeover {
		return nil
	}

	if err := process.KeepText(d.keeper, process.KeptWritesWhy, []byte(d.writes.why)); err != nil {
		d.log.Warn("after a takeover, the status will not show why the mount writes through", "err", err)
	}
	return nil
}
