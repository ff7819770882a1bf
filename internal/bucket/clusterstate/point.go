package clusterstate

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Point is a recovery point: a state, and how far each log had to reach to contain everything that
// the state's consumer groups had produced when they committed their offsets.
type Point struct {
	// State has neither deleted topics nor earlier states. A topic that was created during the
	// capture has no settings.
	State *State
	// Ended is when the ends were read, by the writer's clock. Nothing in the point is later.
	Ended time.Time
	// Logs has the partitions of the state's topics, by topic id and partition number. A topic that
	// could not be read has no entry.
	Logs map[string][]Log
	// HasMargins is false for a point of 0.9.0, whose logs have no [Log.Margin].
	HasMargins bool
	// Changes has the recent changes of all topics up to this point, the oldest first.
	Changes []Change
	// LastKnown has the partitions whose end is unknown, by "<topic id>-<number>".
	LastKnown map[string]DatedLog
	// Bootstrap has the advertised addresses of a few brokers, or is empty. tierfs only prints it in
	// commands, and never connects to it.
	Bootstrap string
}

// Log is the range of offsets that a partition had at a recovery point.
type Log struct {
	// Start is the log start offset before the group offsets were read. If it is unknown, it is that of
	// the previous point, or 0.
	Start int64
	// End is the high watermark, or [UnknownEnd].
	End int64
	// Epoch is the leader epoch in which End was read, or -1. No record before End has a higher one.
	Epoch int32
	// Growth is how far the high watermark advanced while the point was read. It is 0 in a point of 0.4.0.
	Growth int64
	// Margin is the part of Growth between the last two readings. A transaction with a marker before it has all
	// its records before the ends of the point.
	Margin int64
}

// DatedLog is the range of a partition at an earlier point, with the times of that point.
type DatedLog struct {
	Start    int64     `json:"start"`
	End      int64     `json:"end"`
	Epoch    int32     `json:"epoch"`
	Captured time.Time `json:"captured"`
	Ended    time.Time `json:"ended"`
}

// KnownLogs returns the logs of a topic. An offline partition has its last known end and epoch, if there are any.
func (p *Point) KnownLogs(topicID string) []Log {
	logs := slices.Clone(p.Logs[topicID])
	for i := range logs {
		if last, ok := p.LastKnown[fmt.Sprint(topicID, "-", i)]; ok {
			logs[i].End = last.End
			logs[i].Epoch = last.Epoch
		}
	}
	return logs
}

// ProgressEnd returns an end that was read before the End of every partition. If a record before it
// says that other records were acknowledged, the point therefore has them.
func (l Log) ProgressEnd() int64 { return l.End - l.Growth }

// UnknownEnd is the [Log.End] of a partition whose leader did not respond, or whose open
// transaction was not awaited.
const UnknownEnd = -1

// pointDocument is the stored form of a point. A point is written in every interval, so it has each
// topic id and each set of settings once, and its numbers in columns, which compress well.
type pointDocument struct {
	State    *State     `json:"state"` // without groups, and without the settings of topics
	Ended    time.Time  `json:"ended"`
	Settings []settings `json:"settings"`

	// These have one value for each topic of the state.
	TopicSettings []int `json:"topic_settings"` // an index into Settings
	TopicLogs     []int `json:"topic_logs"`     // the number of logs, or -1 for no entry

	// These have one value for each log.
	Starts  []int64 `json:"starts"`
	Lengths []int64 `json:"lengths"` // the end minus the start
	Epochs  []int32 `json:"epochs"`
	Growths []int64 `json:"growths,omitempty"`
	Margins []int64 `json:"margins,omitempty"`

	Groups    []groupColumns      `json:"groups"`
	Changes   []Change            `json:"changes,omitempty"`
	Bootstrap string              `json:"bootstrap,omitempty"`
	LastKnown map[string]DatedLog `json:"last_known,omitempty"`
}

type settings struct {
	Configs   map[string]string `json:"configs,omitempty"`
	Effective map[string]string `json:"effective,omitempty"`
}

// groupColumns has one value in each column for each offset of a group.
type groupColumns struct {
	Name       string    `json:"name"`
	Read       time.Time `json:"read,omitzero"`
	Topics     []int     `json:"topics"`     // the topic's index minus the previous offset's
	Partitions []int32   `json:"partitions"` // the partition number minus the previous offset's
	Lags       []int64   `json:"lags"`       // the log's end minus the offset
	Metadata   []string  `json:"metadata"`
}

// OffsetsRead returns when the oldest of the point's group offsets were read.
func (p *Point) OffsetsRead() time.Time {
	oldest := p.State.Captured
	for _, g := range p.State.Groups {
		if !g.Read.IsZero() && g.Read.Before(oldest) {
			oldest = g.Read
		}
	}
	return oldest
}

// end returns the end of a partition, or 0 if the point has no such log.
func (p *Point) end(topicID string, partition int32) int64 {
	l, _ := p.Log(topicID, partition)
	return l.End
}

// Log returns the range of a partition, and whether the point has that partition.
func (p *Point) Log(topicID string, partition int32) (Log, bool) {
	if logs := p.Logs[topicID]; partition >= 0 && int(partition) < len(logs) {
		return logs[partition], true
	}
	return Log{}, false
}

// document omits the offsets and logs of topics that the state does not have.
func (p *Point) document() *pointDocument {
	state := *p.State
	state.Topics = slices.Clone(state.Topics)
	state.Groups = nil
	state.Earlier = nil
	d := &pointDocument{State: &state, Ended: p.Ended, Changes: p.Changes, Bootstrap: p.Bootstrap, LastKnown: p.LastKnown}
	topicIndex := map[string]int{}
	settingsIndex := map[string]int{}
	for i := range state.Topics {
		t := &state.Topics[i]
		topicIndex[t.ID] = i
		key := fmt.Sprintf("%q %q", t.Configs, t.Effective)
		if _, known := settingsIndex[key]; !known {
			settingsIndex[key] = len(d.Settings)
			d.Settings = append(d.Settings, settings{t.Configs, t.Effective})
		}
		d.TopicSettings = append(d.TopicSettings, settingsIndex[key])
		t.Configs = nil
		t.Effective = nil
		logs, read := p.Logs[t.ID]
		d.addLogs(logs, read)
	}
	if !p.HasMargins {
		d.Margins = nil
	}
	for _, g := range p.State.Groups {
		if columns := p.columns(g, topicIndex); len(columns.Lags) > 0 {
			d.Groups = append(d.Groups, columns)
		}
	}
	return d
}

func (d *pointDocument) addLogs(logs []Log, read bool) {
	if !read {
		d.TopicLogs = append(d.TopicLogs, -1)
		return
	}
	d.TopicLogs = append(d.TopicLogs, len(logs))
	for _, l := range logs {
		d.Starts = append(d.Starts, l.Start)
		d.Lengths = append(d.Lengths, l.End-l.Start)
		d.Epochs = append(d.Epochs, l.Epoch)
		d.Growths = append(d.Growths, l.Growth)
		d.Margins = append(d.Margins, l.Margin)
	}
}

func (p *Point) columns(g Group, topicIndex map[string]int) groupColumns {
	c := groupColumns{Name: g.Name, Read: g.Read}
	var topic int
	var partition int32
	for _, o := range g.Offsets {
		i, known := topicIndex[o.TopicID]
		if !known {
			continue
		}
		c.Topics = append(c.Topics, i-topic)
		c.Partitions = append(c.Partitions, o.Partition-partition)
		c.Lags = append(c.Lags, p.end(o.TopicID, o.Partition)-o.Offset)
		c.Metadata = append(c.Metadata, o.Metadata)
		topic = i
		partition = o.Partition
	}
	return c
}

// decodePoint fails with [ErrCorrupt] or [ErrNewer].
func decodePoint(b []byte) (*Point, error) {
	var d pointDocument
	if err := pointFormat.Decode(b, &d); err != nil {
		return nil, err
	}
	p, err := d.point()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return p, nil
}

var errColumns = errors.New("the columns of the recovery point do not match")

func (d *pointDocument) point() (*Point, error) {
	if d.State == nil || d.State.Cluster == "" {
		return nil, errors.New("no cluster id")
	}
	p := &Point{State: d.State, Ended: d.Ended, Logs: map[string][]Log{}, Changes: d.Changes, Bootstrap: d.Bootstrap, LastKnown: d.LastKnown}
	p.State.Groups = nil
	p.State.Earlier = nil
	if err := d.readTopics(p); err != nil {
		return nil, err
	}
	for _, columns := range d.Groups {
		g, err := columns.group(p)
		if err != nil {
			return nil, err
		}
		p.State.Groups = append(p.State.Groups, g)
	}
	return p, nil
}

// readTopics sets the settings and the logs of the point's topics.
func (d *pointDocument) readTopics(p *Point) error {
	topics := p.State.Topics
	if len(d.TopicSettings) != len(topics) || len(d.TopicLogs) != len(topics) ||
		len(d.Lengths) != len(d.Starts) || len(d.Epochs) != len(d.Starts) {
		return errColumns
	}
	logs := make([]Log, len(d.Starts))
	for i, start := range d.Starts {
		logs[i] = Log{Start: start, End: start + d.Lengths[i], Epoch: d.Epochs[i]}
		endsBeforeStart := logs[i].End < start && logs[i].End != UnknownEnd
		if start < 0 || endsBeforeStart {
			return fmt.Errorf("%d to %d is not a range of offsets", start, logs[i].End)
		}
	}
	for i, growth := range d.Growths {
		if len(d.Growths) != len(logs) || growth < 0 || growth > max(logs[i].End, 0) {
			return errColumns
		}
		logs[i].Growth = growth
	}
	for i, margin := range d.Margins {
		if len(d.Margins) != len(logs) || margin < 0 || margin > logs[i].Growth {
			return errColumns
		}
		logs[i].Margin = margin
		p.HasMargins = true
	}
	for i := range topics {
		index, n := d.TopicSettings[i], d.TopicLogs[i]
		if index < 0 || index >= len(d.Settings) || n < -1 || n > len(logs) {
			return errColumns
		}
		topics[i].Configs = d.Settings[index].Configs
		topics[i].Effective = d.Settings[index].Effective
		if n >= 0 {
			p.Logs[topics[i].ID] = logs[:n:n]
			logs = logs[n:]
		}
	}
	if len(logs) > 0 {
		return errColumns
	}
	return nil
}

func (c groupColumns) group(p *Point) (Group, error) {
	g := Group{Name: c.Name, Read: c.Read}
	if n := len(c.Lags); n == 0 || len(c.Topics) != n || len(c.Partitions) != n || len(c.Metadata) != n {
		return g, errColumns
	}
	var topic int
	var partition int32
	for i, lag := range c.Lags {
		topic += c.Topics[i]
		partition += c.Partitions[i]
		if topic < 0 || topic >= len(p.State.Topics) {
			return g, errColumns
		}
		id := p.State.Topics[topic].ID
		g.Offsets = append(g.Offsets, Offset{TopicID: id, Partition: partition, Offset: p.end(id, partition) - lag, Metadata: c.Metadata[i]})
	}
	return g, nil
}
