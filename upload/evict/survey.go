package evict

import (
	"cmp"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// Survey returns the part of the mount's status that says where the segments are. It scans every segment
// of the volume that is not remote. The scan is mostly in memory, but a file that has changed since the
// last scan costs one fstat. Remote segments are covered by running totals.
func (e *Evictor) Survey() status.Status {
	s := newSurvey(e, e.pass())
	// read first, because the scan may miss directories that are loaded meanwhile
	s.Unread = int64(e.Volume.Scanner.Remaining())
	for _, p := range e.Volume.Table.Partitions() {
		s.partition(p)
	}
	s.finish()
	return s.Status
}

// AddFindings adds the last results of WatchDamage and KeepBrokerReadsLocal to a status.
func (e *Evictor) AddFindings(s *status.Status) {
	s.Damaged = e.damaged()
	if err := e.BrokerReadsError(); err != nil {
		s.StartupError = err.Error()
	}
}

// survey accumulates the status of the segments.
type survey struct {
	status.Status
	e        *Evictor
	now      time.Time
	topics   map[string]*status.Topic
	unstored unstoredSegment
	pass     *pass
}

func newSurvey(e *Evictor, pass *pass) *survey {
	s := &survey{e: e, now: time.Now(), topics: map[string]*status.Topic{}, pass: pass}
	s.Segments = map[string]int64{}
	for _, state := range status.States() {
		s.Segments[state] = 0
	}
	s.Bytes = map[string]int64{"local": 0, "remote": 0}
	s.NotEvictableBytes = map[string]int64{}
	s.WaitingSince = map[string]time.Time{}
	return s
}

// finish completes the status after the last partition.
func (s *survey) finish() {
	for _, t := range s.topics {
		s.Topics = append(s.Topics, *t)
		s.LocalLogBytes += t.LocalLogBytes
	}
	slices.SortFunc(s.Topics, func(a, b status.Topic) int { return cmp.Compare(a.Name, b.Name) })
	slices.SortFunc(s.Strays, func(a, b status.Stray) int { return cmp.Compare(a.Path, b.Path) })
	slices.Sort(s.Fenced)
	slices.Sort(s.Overflowing)
	s.unstored.addTo(&s.Status, s.e.Volume.Table.Broker())

	kept, keptBytes := s.e.Volume.Deleted.Encrypted()
	s.Encrypted.Segments += kept
	s.Encrypted.Bytes += keptBytes
}

func (s *survey) partition(p *volume.Partition) {
	name := p.Name().Topic
	t := s.topics[name]
	if t == nil {
		t = &status.Topic{Name: name, Segments: map[string]int64{}, Why: string(s.e.unevictedReason(p))}
		s.topics[name] = t
	}
	t.Partitions++
	if p.Reason() == layout.Fenced {
		s.Fenced = append(s.Fenced, p.Path())
	}
	if s.e.Volume.Table.Overflows(p) {
		s.Overflowing = append(s.Overflowing, p.Path())
	}
	s.Quarantined += int64(len(p.Holes()))
	tiered := s.e.retention.Load().UntieredReason(p) == ""
	tally, others := p.Survey()
	remoteBefore := t.RemoteBytes
	s.remote(t, tally)
	explained := s.e.explain(p, others, s.pass)
	includeOldest(t, explained)
	for i, seg := range explained {
		s.noteWaiting(explained, i)
		if seg.State == volume.Quarantined {
			s.Quarantined++
			continue
		}
		if seg.Anomaly() != "" {
			s.Unverified++
		}
		if seg.CountsAsUploaded() {
			s.object(t, seg.Record)
		}
		state := stateOf(seg.Segment)
		s.Segments[state]++
		t.Segments[state]++
		if seg.CountsAsUploaded() && !local(seg.Segment) {
			s.Bytes["remote"] += seg.Record.Size
			t.RemoteBytes += seg.Record.Size
		}
		s.Bytes["local"] += seg.Usage.Allocated
		t.LocalBytes += seg.Usage.Allocated
		includeSizes(t, seg, state)
		if seg.Why != "" {
			s.NotEvictableBytes[string(seg.Why)] += seg.Usage.Allocated
		}
		if tiered {
			s.unstored.include(p, seg)
		}
		if tiered && state == "sealed" {
			s.UploadLagBytes += seg.Usage.Size
			t.LagBytes += seg.Usage.Size
			s.UploadOldestSeconds = max(s.UploadOldestSeconds, s.now.Sub(seg.Usage.Modified).Seconds())
		}
	}
	if p.Reason() == layout.Stray {
		s.Strays = append(s.Strays, status.Stray{Path: p.Path(), RemoteBytes: t.RemoteBytes - remoteBefore})
	}
}

// object adds the object of a segment that is not in its partition's tally.
func (s *survey) object(t *status.Topic, rec marker.Marker) {
	stored := remote.StoredSize(rec)
	s.Stored.SegmentBytes += rec.Size
	s.Stored.Bytes += stored
	t.StoredBytes += stored
	if remote.IsEncrypted(rec) {
		s.Encrypted.Segments++
		s.Encrypted.Bytes += rec.Size
	}
	if rec.Shared() {
		s.Shared.Segments++
		s.Shared.Bytes += rec.Size
		s.Stored.SharedBytes += stored
	}
}

// remote adds the remote segments of a partition of a topic.
func (s *survey) remote(t *status.Topic, n volume.Tally) {
	if n.Segments == 0 {
		return
	}
	s.Unverified += n.Unverified
	s.Encrypted.Segments += n.Encrypted
	s.Encrypted.Bytes += n.EncryptedBytes
	s.Shared.Segments += n.Shared
	s.Shared.Bytes += n.SharedBytes
	s.Stored.SegmentBytes += n.Bytes
	s.Stored.Bytes += n.Stored
	s.Stored.SharedBytes += n.SharedStored
	t.StoredBytes += n.Stored
	s.Segments["remote"] += n.Segments
	t.Segments["remote"] += n.Segments
	s.Bytes["remote"] += n.Bytes
	t.RemoteBytes += n.Bytes
	s.Bytes["local"] += n.Local
	t.LocalBytes += n.Local
}

// stateOf returns a segment's state as one of [status.States].
func stateOf(s volume.Segment) string {
	switch {
	case s.Active && local(s):
		return "active"
	case s.State == volume.Local && !s.Empty:
		return "sealed"
	case s.State == volume.Uploaded, s.Empty:
		return "uploaded"
	}
	return "remote"
}

// noteWaiting updates WaitingSince for the i-th of a partition's segments, if that segment is
// sealed and must stay local. A segment is sealed when its successor is created. The log cleaner's
// output is newer than its successor.
func (s *survey) noteWaiting(all []Segment, i int) {
	why := string(all[i].Why)
	if why == "" || all[i].Active || i+1 == len(all) {
		return
	}
	sealed := all[i+1].Usage.Created
	if created := all[i].Usage.Created; created.After(sealed) {
		sealed = created
	}
	if since, ok := s.WaitingSince[why]; !ok || sealed.Before(since) {
		s.WaitingSince[why] = sealed
	}
}
