package mountstatus

import (
	"cmp"
	"iter"
	"net"
	"net/url"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// maxText bounds each text of a problem in a summary, in bytes.
const maxText = 2000

// summarize returns the part of a summary that a status has. It omits the details of problems, which
// are arbitrary error messages.
func summarize(s *status.Status) *summary.Summary {
	out := &summary.Summary{
		Node: s.BrokerID, Host: s.Hostname, Mountpoint: s.Mountpoint, Version: s.Version, Starting: s.Unread > 0,
		SharingRatio: s.Shared.Ratio, Cost: s.Cost, BrokerStopped: s.BrokerStopped,
		Sizes: summary.Sizes{
			DiskSize: s.Disk.Size, DiskUsed: s.Disk.Used, Local: s.Bytes["local"], Remote: s.Bytes["remote"],
			Stored: max(0, s.Stored.Bytes-s.Shared.SavedBytes), Saved: max(0, s.Shared.SavedBytes),
			Tails: s.Stored.TailBytes, Removed: s.Stored.RemovedBytes, LocalLog: new(s.LocalLogBytes),
		},
	}
	for _, p := range s.Problems {
		out.Problems = append(out.Problems, status.Problem{Code: p.Code, Severity: p.Severity, Problem: truncate(p.Problem), Fix: truncate(p.Fix), Since: p.Since})
	}
	if b := s.Backup; b != nil {
		out.Backup = b.State
		out.BackupExcluded = s.BackupExcluded
		out.BackupAgeSeconds = max(0, b.AgeSeconds)
		if b.State == "on" && s.Kafka != nil {
			out.PointIntervalSeconds = b.IntervalSeconds
		}
		if b.State == "on" && b.LastRound.IsZero() {
			out.Backup = "starting"
		}
	}
	return out
}

// currentUploads returns the uploads of the broker's segments. It visits every segment, and repeats an
// upload that several topics use.
func currentUploads(v *volume.Volume) iter.Seq[marker.Marker] {
	return func(yield func(marker.Marker) bool) {
		for _, p := range v.Table.Partitions() {
			for _, s := range p.Segments() {
				if s.CountsAsUploaded() && !yield(s.Record) {
					return
				}
			}
		}
	}
}

// SampleUploads samples the uploads of a volume. It visits every segment, and sends no request.
func SampleUploads(v *volume.Volume) *summary.Uploads {
	return &summary.Uploads{Current: sampleOf(currentUploads(v)), Removed: sampleOf(v.Deleted.Removed())}
}

func sampleOf(uploads iter.Seq[marker.Marker]) summary.Sample {
	return summary.SampleOf(func(yield func(uint64, int64) bool) {
		for rec := range uploads {
			if !yield(uint64(rec.UploadID), remote.StoredSize(rec)) {
				return
			}
		}
	})
}

func truncate(text string) string {
	if len(text) <= maxText {
		return text
	}
	return strings.ToValidUTF8(text[:maxText], "") + "…"
}

// pageURL returns the URL of a mount's status page, or "" if it has none. setting is admin.listen,
// and listening is the listener's address, or "".
func pageURL(setting, listening, hostname string) string {
	bound, port, err := net.SplitHostPort(listening)
	if err != nil {
		return ""
	}
	host, _, _ := net.SplitHostPort(setting) // empty after an error
	if net.ParseIP(bound).IsUnspecified() {
		host = hostname
	}
	page := url.URL{Scheme: "http", Host: net.JoinHostPort(cmp.Or(host, bound), port), Path: "/"}
	return page.String()
}
