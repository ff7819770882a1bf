package daemon

import (
	"context"
	"io"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/flow"
)

// newBackup returns the volume's backup. It returns nil if backup.enabled is off and no earlier mount
// has left tails in the store.
func (d *daemon) newBackup() *backup.Backup {
	c := d.cfg
	if !c.Backup.Enabled && !backing.HasTails(d.volume.Disk.State) {
		return nil
	}

	history := d.history
	var grace *backup.Grace
	if c.BackupUnset() {
		grace = d.beginBackupGrace()
		history = func(topic string) time.Duration { return d.settings.current().HistoryWithBackup(topic) }
	}

	volume := &backup.Tiered{
		Volume: d.volume, Root: d.dir.FD, Prefix: c.Store.Prefix,
		Manifests: d.manifests, ManifestTimeout: max(c.Backup.Interval.Std()/4, 5*time.Second),
		Paused:       d.background.Gate.Paused,
		Off:          func(topic string) bool { return !d.settings.current().Retention.For(topic).TieredStorage },
		KeepsHistory: func(topic string) bool { return history(topic) > 0 },
	}
	if d.writes.mode == writeback {
		volume.Flush = func(ctx context.Context, path string, inode uint64, wait bool) error {
			if wait {
				return d.flusher.Flush(ctx, path, inode)
			}
			return d.flusher.WriteBack(ctx, path, inode)
		}
	}
	store := d.uploadStore()
	store.Throttle = func(ctx context.Context, body io.ReaderAt) io.ReaderAt {
		return d.background.Throttle(ctx, flow.Count(body, &d.backupSent, 1))
	}
	var points *backup.Points
	var deletions *backup.Deletions
	if d.kafka != nil && c.Backup.Enabled {
		points = &backup.Points{Newest: d.kafka.NewestPoint, Checkpointed: volume.Checkpointed}
		deletions = &backup.Deletions{Logs: volume.RemovedLogs, C: d.volume.ReplicaRemoved(), Confirm: d.kafka.ConfirmDeleted}
	}
	return backup.New(backup.Options{
		Volume: volume, Store: d.conn.Uploads.WithStore(store), Points: points, Clock: d.clock, Backlog: &backing.BacklogFile{State: d.volume.Disk.State},
		Interval: c.Backup.Interval.Std(), KeepDeleted: c.Backup.KeepDeleted.Std(), Disabled: !c.Backup.Enabled, Log: d.log,
		Grace: grace, History: history, Unsaved: d.volume.Removals.Recent.Unsaved(),
		Deletions: deletions, Concurrency: d.background.Concurrency,
	})
}

// beginBackupGrace keeps the backup of an earlier mount although the settings lack backup.enabled.
func (d *daemon) beginBackupGrace() *backup.Grace {
	setKept := func(kept bool) {
		d.rules.KeepsBackup.Store(kept)
		for _, p := range d.volume.Table.Partitions() {
			p.ApplyCompaction()
		}
	}
	setKept(true)

	state := d.volume.Disk.State
	return &backup.Grace{
		Began:      func() time.Time { return backing.ReadBackupStopped(state) },
		SetBegan:   func(at time.Time) error { return backing.WriteBackupStopped(state, at) },
		LastExpiry: d.volume.Deleted.LastExpiry,
		Ended:      func() { setKept(false) },
	}
}

// history returns how long the records that Kafka removes from a topic are kept.
func (d *daemon) history(topic string) time.Duration { return d.settings.current().HistoryOf(topic) }

// uploadStore returns the store for packs and for the copies of an attach. Its PUTs are verified, and
// share upload.bandwidth with the uploads of segments.
func (d *daemon) uploadStore() backup.UploadStore {
	return backup.UploadStore{
		Store: d.conn.Uploads, Features: d.conn.Features, VerifyAlways: d.cfg.Store.VerifyUploads == "always", Throttle: d.background.Throttle,
	}
}

// finishBackup uploads the last records after the unmount.
func (d *daemon) finishBackup() {
	if _, unreachable := d.conn.BreakerOpen(); !d.cfg.Backup.Enabled || d.backup == nil || unreachable {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), manifestTimeout)
	defer cancel()
	if err := d.backup.Finish(ctx); err != nil {
		d.log.Warn("the newest records may be missing from the backup until the next mount", "err", err)
	}
}
