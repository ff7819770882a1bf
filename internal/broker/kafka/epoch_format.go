package kafka

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// ErrEpochs reports text that is not a leader-epoch-checkpoint.
var ErrEpochs = errors.New("not a leader epoch checkpoint")

// ParseEpochs parses a leader-epoch-checkpoint: the version 0, the number of entries, and one line
// for each entry, ascending.
func ParseEpochs(b []byte) (Epochs, error) {
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	if len(lines) < 2 || lines[0] != "0" || lines[1] != strconv.Itoa(len(lines)-2) {
		return nil, ErrEpochs
	}
	return parseEntries(lines[2:], " ")
}

// ParseEpochList parses the epochs in an object's metadata or in a history manifest. It returns nil for
// anything else: the batches have the same epochs.
func ParseEpochList(value string) Epochs {
	epochs, _ := parseEntries(strings.Split(value, ","), ":")
	return epochs
}

// FormatEpochList returns epochs in the form "0:0,1:20".
func FormatEpochList(epochs Epochs) string {
	var entries []string
	for _, e := range epochs {
		entries = append(entries, fmt.Sprintf("%d:%d", e.Epoch, e.Start))
	}
	return strings.Join(entries, ",")
}

func parseEntries(entries []string, separator string) (out Epochs, err error) {
	for _, entry := range entries {
		left, right, _ := strings.Cut(entry, separator)
		epoch, errEpoch := strconv.ParseUint(left, 10, 31)
		start, errStart := strconv.ParseUint(right, 10, 63)
		last := out.Last()
		ascends := int32(epoch) > last.Epoch && start >= last.Start
		if errEpoch != nil || errStart != nil || !ascends {
			return nil, fmt.Errorf("%w: %q", ErrEpochs, entry)
		}
		out = append(out, Epoch{Epoch: int32(epoch), Start: start})
	}
	return out, nil
}

// FormatEpochs is the inverse of [ParseEpochs].
func FormatEpochs(epochs Epochs) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "0\n%d\n", len(epochs))
	for _, e := range epochs {
		fmt.Fprintf(&b, "%d %d\n", e.Epoch, e.Start)
	}
	return b.Bytes()
}
