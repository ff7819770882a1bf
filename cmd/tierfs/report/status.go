package report

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// statusTable prints a status as rows of a name and a value.
type statusTable struct{ w io.Writer }

func (t statusTable) row(name, format string, args ...any) {
	fmt.Fprintf(t.w, "%s\t%s\n", name, Printable(fmt.Sprintf(format, args...)))
}

// Status prints the figures of a status, and its topics if it has any.
func Status(w io.Writer, s *status.Status) error {
	const nameWidth = 15 // aligns the sections with each other
	table := tabwriter.NewWriter(w, nameWidth, 8, 2, ' ', 0)
	t := statusTable{table}
	for i, section := range []func(*status.Status){t.data, t.traffic, t.daemon} {
		if i > 0 {
			fmt.Fprintln(table)
		}
		section(s)
	}
	if err := table.Flush(); err != nil || len(s.Topics) == 0 {
		return err
	}
	return printTopics(w, s.Topics, s.Stored.Bytes < s.Stored.SegmentBytes)
}

// data prints the rows about local and remote data.
func (t statusTable) data(s *status.Status) {
	t.row("mount", "%s%s, layout %s", s.Mountpoint, human.When(s.Source != s.Mountpoint, ", backing directory "+s.Source),
		cmp.Or(s.Layout, "not detected yet"))
	t.row("store", "%s, %s", s.Store.Location, because(reachable(s.Store.Reachable), s.Store.Error))
	t.lifecycle(s.Lifecycle)
	t.encryption(s)
	if s.Unread > 0 {
		t.row("startup", "%s still to be read, and not included below", human.Quantity(s.Unread, "directory"))
	}
	t.row("log size", "%s", logSize(s.LocalLogBytes, s.Bytes["remote"]))
	if stored := s.Stored; stored.TailBytes+stored.RemovedBytes+stored.RepeatedBytes > 0 {
		t.row("in the store", "%s%s", storedText(stored.Bytes-stored.RepeatedBytes, stored.TailBytes, stored.RemovedBytes), human.When(len(s.Shared.Others) > 0, "; shared objects count in full"))
	}
	t.compression(s)
	t.row("segments", "%s", counts(s.Segments, status.States()))
	t.row("disk", "%s", diskUse(s.Disk))
	for _, reason := range slices.Sorted(maps.Keys(s.NotEvictableBytes)) {
		t.row("stays local", "%s: %s%s", human.Size(s.NotEvictableBytes[reason]), health.ReasonLabel(reason),
			human.When(reason == status.ReasonActive, " ("+health.LastSegments(s.Layout, s.RollAdvice)+")"))
	}
	if s.Unverified > 0 {
		t.row("unverified", "%s that failed verification, kept unchanged; see `tierfs ls`", human.Quantity(s.Unverified, "segment"))
	}
	if s.Missing > 0 {
		t.row("missing", "%s with no object in the store, such as %s; see `tierfs check`", human.Quantity(s.Missing, "segment"), s.MissingFirst)
	}
	if s.Quarantined > 0 {
		t.row("quarantined", "%s whose data cannot be located; see `tierfs check`", human.Quantity(s.Quarantined, "segment"))
	}
}

// traffic prints the rows about uploads, reads and other store requests.
func (t statusTable) traffic(s *status.Status) {
	t.row("uploads", "%s%d running, %d queued, lag %s%s", uploadState(s), s.UploadsRunning, s.UploadsQueued, human.Size(s.UploadLagBytes),
		human.When(s.UploadOldestSeconds > 0, ", oldest "+secondsAsDuration(s.UploadOldestSeconds).String()))
	if wait := health.DiskWait(s); wait != "" {
		t.row("backlog", "%s", wait)
	}
	if s.UnstoredOldestSeconds > 0 && (s.Backup == nil || s.Backup.State != "on") {
		t.row("not uploaded", "%s", oldestNotUploaded(s))
	}
	t.backup(s)
	t.history(s)
	t.recoveryTest(s.RecoveryTest)
	t.row("cold reads", "%s", coldReads(s))
	t.row("chunk cache", "%s", cacheUse(s.Cache))
	if s.Cache.RefetchedBytes > 0 {
		t.row("cache too small", "%s downloaded again in the last hour; a cache of %s would have avoided that",
			human.Size(s.Cache.RefetchedBytes), human.Size(s.Cache.WantedBytes))
	}
	for _, b := range s.BrokerStarts {
		t.row("broker startup", "process %d, since %s: %s opened, %s of evicted data read", b.PID,
			human.Time(b.Since), human.Quantity(b.SegmentsOpened, "segment"), human.Size(b.EvictedBytesRead))
	}
	if f := s.NextStartup; f != nil && f.Bytes > 0 {
		t.row("next startup", "%s", startupText(f))
	}
	t.kafka(s.Kafka)
	t.seeding(s.Seeding)
	t.row("deletions", "%d pending", s.Tombstones)
	t.row("requests", "%s", requestsToday(s.Today))
	if s.Cost != nil {
		t.row("cost", "%s", costText(s.Cost))
	}
}

// daemon prints the rows about the volume and the processes that serve it.
func (t statusTable) daemon(s *status.Status) {
	owner := "owned by this mount"
	if !s.Owner {
		owner = because("not owned by this mount", s.OwnerWhy)
	}
	t.row("volume", "%s%s, %s", s.Volume, human.When(s.VolumeName != s.Volume, " ("+s.VolumeName+")"), owner)
	if s.Shared.Group != "" || s.Shared.Segments > 0 {
		t.row("shared", "%s", sharedWith(&s.Shared))
	}
	if s.Shared.Ratio > 0 {
		t.row("sharing ratio", "%.2f bytes stored per byte of recent segments", s.Shared.Ratio)
	}
	for _, v := range s.SilentVolumes {
		t.row("silent volume", "%s", silentText(v, health.Advice(s), time.Now()))
	}
	t.row("daemon", "version %s, process %d, supervisor: %s, %s", s.Version, s.PID, health.SupervisorName(s.Supervisor), human.Quantity(int64(s.Takeovers), "takeover"))
	if s.Supervisor.Why != "" {
		t.row("own supervisor", "%s", s.Supervisor.Why)
	}
	t.row("write mode", "%s", because(s.Writes, s.WritesWhy))
}

// logSize splits the size of the log between the local disk and the store.
func logSize(local, remote int64) string {
	if local+remote == 0 {
		return human.Size(0)
	}
	return fmt.Sprintf("%s: %s local, %s remote (%s evicted)",
		human.Size(local+remote), human.Size(local), human.Size(remote),
		human.Percent(float64(remote), float64(local+remote)))
}

// storedText splits a size in the store by the kind of the objects.
func storedText(segments, tails, removed int64) string {
	return fmt.Sprintf("%s: %s of segments, %s of tails, %s of history and deleted segments",
		human.Size(segments+tails+removed), human.Size(segments), human.Size(tails), human.Size(removed))
}

// coldReads describes how many reads of evicted data are waiting, and how many have waited.
func coldReads(s *status.Status) string {
	text := fmt.Sprintf("%d waiting for the store", s.ColdReadsWaiting)
	if reads := s.Cache.Hits + s.Cache.Misses; reads > 0 {
		text += fmt.Sprintf("; %s of %s had to wait",
			humanize.Comma(int64(s.Cache.Misses)), human.Quantity(int64(reads), "read"))
	}
	return text
}

func cacheUse(c status.Cache) string {
	text := fmt.Sprintf("%s of %s used", human.Size(c.Bytes), human.Size(c.Budget))
	if c.ReadBytes > 0 {
		text += fmt.Sprintf(", hit rate %s of %s read", human.Percent(float64(c.HitBytes), float64(c.ReadBytes)), human.Size(c.ReadBytes))
	}
	return text + human.When(c.Degraded, ", its disk is failing")
}

// uploadState returns the beginning of the uploads row if uploads are stalled or paused.
func uploadState(s *status.Status) string {
	switch {
	case s.UploadStalled:
		return because("stalled", s.UploadStalledWhy) + "; "
	case s.Paused && !s.PausedSince.IsZero():
		return "paused since " + human.Time(s.PausedSince) + "; "
	case s.Paused:
		return "paused; "
	}
	return ""
}

// rollAdviceAge is the age of an active segment from which the status explains how to roll it
// sooner.
const rollAdviceAge = 24 * time.Hour

// oldestNotUploaded describes the oldest segment that is not uploaded.
func oldestNotUploaded(s *status.Status) string {
	age := secondsAsDuration(s.UnstoredOldestSeconds)
	text := fmt.Sprintf("including active segments, the oldest data is %s old, in %s", age, s.UnstoredOldest)
	if s.UnstoredOldestActive && age >= rollAdviceAge && s.UnstoredOldestFix != "" {
		text += fmt.Sprintf("; lower the topic's %s to roll its active segment sooner", s.UnstoredOldestFix)
	}
	return text
}

func secondsAsDuration(seconds float64) time.Duration {
	return time.Duration(seconds * float64(time.Second)).Round(time.Second)
}

func reachable(b bool) string {
	if b {
		return "reachable"
	}
	return "unreachable"
}

// counts lists values by name: first those in order, then the others alphabetically.
func counts(values map[string]int64, order []string) (text string) {
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(values)), func(name string) bool {
		return slices.Contains(order, name)
	})
	for i, name := range slices.Concat(order, others) {
		text += human.When(i > 0, ", ") + humanize.Comma(values[name]) + " " + name
	}
	return text
}

// maxNamedVolumes is how many names of other volumes the status shows.
const maxNamedVolumes = 8

// sharedWith describes what a volume shares.
func sharedWith(s *status.Shared) string {
	text := fmt.Sprintf("%s, %s", human.Quantity(s.Segments, "segment"), human.Size(s.Bytes))
	if s.SavedBytes > 0 {
		text += fmt.Sprintf(", which saves about %s in the store", human.Size(s.SavedBytes))
	}
	if s.Group == "" {
		return text + "; the settings no longer name a group"
	}
	text += "; group " + s.Group
	switch n := len(s.Others); {
	case n == 0:
		return text + ", with no other volume yet"
	case n > maxNamedVolumes:
		return text + fmt.Sprintf(", with %s and %s", strings.Join(s.Others[:maxNamedVolumes], ", "),
			human.Quantity(int64(n-maxNamedVolumes), "other volume"))
	}
	return text + ", with " + strings.Join(s.Others, ", ")
}

// costText describes what the store costs.
func costText(c *status.Cost) string {
	money := func(amount float64) string { return strings.TrimSpace(fmt.Sprintf("%.2f %s", amount, c.Currency)) }
	return fmt.Sprintf("%s a month for storage%s, %s for today's requests; evicted data would cost %s a month on disk",
		money(c.StorageMonth), human.When(c.HistoryMonth > 0, " ("+money(c.HistoryMonth)+" of it for the history)"), money(c.RequestsToday), money(c.DiskMonth))
}

// silentText describes a silent volume in one line.
func silentText(v status.SilentVolume, advice human.Advice, now time.Time) string {
	gc := "tierfs gc " + advice.From() + " " + v.Name
	state := "no heartbeat"
	pins := "pinned bytes not counted"
	if v.Unmounted {
		state = "unmounted"
	}
	if !v.Counted.IsZero() {
		pins = "pins " + human.Size(v.PinnedBytes)
	}
	if v.Earlier {
		return fmt.Sprintf("an earlier disk of %s: replaced, no heartbeat for %s, %s; see `%s --earlier`", v.Name, duration(now.Sub(v.Since)), pins, gc)
	}
	return fmt.Sprintf("%s%s%s: %s for %s, %s; if it is permanently gone, see `%s`",
		v.Name, human.When(v.Node != "", ", node "+v.Node), human.When(v.Clone, ", a clone"),
		state, duration(now.Sub(v.Since)), pins, gc)
}

// diskUse describes the disk usage and the thresholds for eviction.
func diskUse(d status.Disk) string {
	if d.Size == 0 {
		return "unknown"
	}
	text := fmt.Sprintf("%.0f %% of %s used, %s free", d.UsedPercent(), human.Size(d.Size), human.Size(d.Available))
	if d.HighPercent > 0 && d.HighPercent < 100 {
		text += fmt.Sprintf("; above %d %% the oldest segments are evicted, down to %d %%", d.HighPercent, d.LowPercent)
	}
	return text
}

// requestsToday describes the store requests since midnight.
func requestsToday(r status.Requests) string {
	if r.Since.IsZero() {
		return "unknown"
	}
	return fmt.Sprintf("since %s: %s PUT, %s GET, %s others; %s sent, %s received", human.Time(r.Since), humanize.Comma(r.Put), humanize.Comma(r.Get),
		humanize.Comma(r.Head+r.Delete+r.List), human.Size(r.Sent), human.Size(r.Received))
}

// lifecycle prints the rows about the store's lifecycle rules.
func (t statusTable) lifecycle(l *status.Lifecycle) {
	if l == nil {
		return
	}
	for _, rule := range l.Rules {
		t.row("lifecycle", "%s", rule)
	}
	if l.NotChecked != "" {
		t.row("lifecycle", "the bucket's rules are not checked: %s", l.NotChecked)
	} else if len(l.Rules) == 0 {
		t.row("lifecycle", "no rule deletes or archives objects")
	}
}

// compression prints the rows about compression, if it is or was in use.
func (t statusTable) compression(s *status.Status) {
	c := s.Compression
	segments := s.Stored.SegmentBytes
	stored := s.Stored.Bytes
	enabled := c.Mode != "" && c.Mode != "off"
	if stored < segments || enabled {
		t.row("compression", "%s of segments stored as %s: %s; store.compression = %s", human.Size(segments), human.Size(stored), sizeChange(segments, stored), c.Mode)
	}
	if c.Skipped > 0 {
		t.row("not compressed", "%s since startup, last at %s: %s", human.Quantity(c.Skipped, "upload attempt"), human.Time(c.SkippedLast), c.SkippedWhy)
	}
}

// startupText describes the downloads of a startup.
func startupText(f *status.StartupForecast) string {
	basis := "an assumed"
	if f.Measured {
		basis = "the last startup's"
	}
	return fmt.Sprintf("the server downloads %s before it serves, which takes about %s at %s %s/s",
		human.Size(f.Bytes), duration(time.Duration(f.Seconds)*time.Second), basis, human.Size(f.Rate))
}
