package mountstatus

import (
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/backup"
)

// kafkaStatus returns the status of the connection to Kafka, or nil if there is none.
func (r *Reporter) kafkaStatus() *status.KafkaConnection {
	if r.src.Kafka == nil {
		return nil
	}
	s := r.src.Kafka.Status()
	if !s.Captured.IsZero() { // readers compute its age with this machine's clock
		s.Captured = s.Captured.Add(time.Since(r.src.Volume.Clock.Now()).Round(time.Second))
	}
	return &status.KafkaConnection{
		BootstrapServers: r.src.Initial.Kafka.BootstrapServers, IntervalSeconds: r.src.Initial.Backup.Interval.Std().Seconds(),
		Captured: s.Captured, Saved: s.Saved, Topics: int64(s.Topics), Groups: int64(s.Groups),
		Error: human.ErrorText(s.Err), Cause: string(s.Cause), Since: s.Since, CommandConfig: r.src.Initial.Kafka.CommandConfig,
		Writer: s.Writer, RecoveryPoint: s.Point, PointDelay: s.Delay, PointDelayed: s.Delayed, OtherCluster: r.src.Kafka.OtherCluster(),
	}
}

// backupStatus returns the status of the backup, or nil if there is none.
func (r *Reporter) backupStatus() *status.Backup {
	if r.src.Backup == nil {
		return nil
	}
	s := r.src.Backup.Status()
	state := "on"
	switch {
	case s.Deleted:
		return nil
	case !r.src.Initial.Backup.Enabled:
		state = "deleting"
	case errors.Is(s.Err, backup.ErrNotKafka):
		state = "unsupported"
	}
	_, rates := r.throughput.under(r.src.Settings())
	return &status.Backup{
		State: state, IntervalSeconds: r.src.Initial.Backup.Interval.Std().Seconds(), AgeSeconds: s.Age.Seconds(), Oldest: s.Oldest,
		LastRound: s.LastRound, Packs: int64(s.Packs), Bytes: s.Bytes, Error: human.ErrorText(s.Err),
		FailingSince: s.FailingSince, KeptUntil: s.KeptUntil, Throughput: rates,
	}
}

// backupExclusions returns the topics whose logs are [backup.Log.Off].
func (r *Reporter) backupExclusions(b *status.Backup) []status.Exclusion {
	if b == nil || b.State != "on" {
		return nil
	}

	ended := map[string]bool{}
	for _, p := range r.src.Volume.Table.Partitions() {
		topic, reason := p.Name().Topic, p.Reason()
		if reason == "" || reason == status.ReasonTieringOff {
			ended[topic] = ended[topic] || reason != ""
		}
	}
	allEnded, _ := backing.TieringOff(r.src.Volume.Disk.State) // after an error, ended still names each topic
	return health.BackupExclusions(r.src.Settings(), ended, allEnded)
}
