package inventory

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/objread"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// Beside returns the files beside the segment of a record, by their suffixes, as the broker wrote them. In the form of the first release each
// of them is one GET, later all are.
func (p *Partition) Beside(ctx context.Context, record int) (map[string][]byte, error) {
	return p.log[record].beside(ctx, p.store)
}

func (c candidate) beside(ctx context.Context, s objstore.Store) (map[string][]byte, error) {
	files := map[string][]byte{}
	for _, b := range c.up.beside {
		if b.Suffix == source.SumsSuffix || b.Size <= 0 {
			continue
		}
		key := c.life.key(c.up, b.Suffix)
		content, err := objread.All(ctx, s, key, b.Size)
		if err != nil {
			return nil, err
		}
		if b.Suffix != source.SideSuffix {
			files[b.Suffix] = content
			continue
		}
		all, err := source.ParseSide(content)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
		delete(all, source.SumsSuffix)
		return all, nil
	}
	return files, nil
}

// object is the segment of a candidate, for the epochs in it.
func (c candidate) object(ctx context.Context, s objstore.Store) logObject {
	return logObject{
		start: c.Start, size: c.Size,
		log: &objectReader{ctx: ctx, store: s, key: c.life.key(c.up, source.LogSuffix), size: c.Size},
		index: func() ([]byte, error) {
			files, err := c.beside(ctx, s)
			return files[source.IndexSuffix], err
		},
	}
}

// EpochFile is Kafka's file with the first offset of each leader's epoch, in a partition's directory.
const EpochFile = "leader-epoch-checkpoint"

// epochs returns the content of [EpochFile]. What the manifest has of it is completed from the segments that it does not name.
func (p *Partition) epochs(ctx context.Context) ([]byte, error) {
	var known []Epoch
	fresh := 0
	if kept, err := ParseEpochs(p.Files[EpochFile]); err == nil {
		if fresh = slices.IndexFunc(p.log, func(c candidate) bool { return c.named == 0 }); fresh < 0 {
			fresh = len(p.log)
		}
		end := p.Next
		if fresh < len(p.log) {
			end = p.log[fresh].Start
		}
		known = slices.DeleteFunc(kept, func(e Epoch) bool { return e.Start >= end })
	}
	rest := p.log[fresh:]
	for len(rest) > 0 && len(rest[0].epochs) > 0 {
		known = rising(known, rest[0].epochs)
		rest = rest[1:]
	}
	var segments []logObject
	for _, c := range rest {
		if c.Flags&marker.FlagSums == 0 {
			segments = append(segments, c.object(ctx, p.store))
		}
	}
	found, err := epochsOf(segments)
	return FormatEpochs(rising(known, found)), err
}

// rising appends the epochs that are higher than those before.
func rising(known, more []Epoch) []Epoch {
	for _, e := range more {
		if len(known) == 0 || e.Epoch > known[len(known)-1].Epoch {
			known = append(known, e)
		}
	}
	return known
}

// epochsIn reads the value of layout.LeaderEpochKey. What cannot be read is nothing: the batches say the same.
func epochsIn(value string) (out []Epoch) {
	if value == "" {
		return nil
	}
	for one := range strings.SplitSeq(value, ",") {
		var e Epoch
		if n, err := fmt.Sscanf(one, "%d:%d", &e.Epoch, &e.Start); n != 2 || err != nil {
			return nil
		}
		out = append(out, e)
	}
	return out
}

// ErrEpochs: the text is not what Kafka writes into [EpochFile].
var ErrEpochs = errors.New("not a file of leader epochs")

// ParseEpochs reads the content of [EpochFile]: a line with the version 0, one with the number of entries, and a line for each.
func ParseEpochs(b []byte) ([]Epoch, error) {
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	if len(lines) < 2 || lines[0] != "0" || lines[1] != strconv.Itoa(len(lines)-2) {
		return nil, ErrEpochs
	}
	var out []Epoch
	for _, line := range lines[2:] {
		var e Epoch
		if n, err := fmt.Sscanf(line, "%d %d", &e.Epoch, &e.Start); n != 2 || err != nil {
			return nil, fmt.Errorf("%w: %q", ErrEpochs, line)
		}
		out = append(out, e)
	}
	return out, nil
}

// FormatEpochs undoes [ParseEpochs].
func FormatEpochs(epochs []Epoch) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "0\n%d\n", len(epochs))
	for _, e := range epochs {
		fmt.Fprintf(&b, "%d %d\n", e.Epoch, e.Start)
	}
	return b.Bytes()
}
