package clients

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"

	"github.com/tierfs/tierfs/integration/internal/ledger"
)

// Report is what the applications of one library have received. The caller must not modify its
// slices.
type Report struct {
	Missing        int      // records of the ledgers that have not arrived yet
	Duplicates     int      // records that have arrived again
	MostDeliveries int      // the highest delivery count of a record in a share group
	Errors         []string // errors that an application had to handle
	Restarts       []string // crashes from which the library has recovered by itself
	Failures       []string // wrong or skipped records, and consumers that have ended
	Log            []string // the library's log
}

// Done reports whether all records have arrived, or a failure makes it pointless to wait for them.
func (r Report) Done() bool { return r.Missing == 0 || len(r.Failures) > 0 }

// tally compares events with the ledgers. It is safe for concurrent use.
type tally struct {
	ordered bool // each partition's records must arrive in order

	mu       sync.Mutex
	expected map[string]map[ledger.Position]string // the checksums, by topic
	received map[string]map[ledger.Position]bool
	report   Report
}

func newTally(topics map[string]*ledger.Ledger, ordered bool) *tally {
	t := &tally{ordered: ordered, expected: map[string]map[ledger.Position]string{}, received: map[string]map[ledger.Position]bool{}}
	for topic := range topics {
		t.received[topic] = map[ledger.Position]bool{}
	}
	t.expect(topics)
	return t
}

// expect reads the ledgers. The caller holds t.mu, unless t is new.
func (t *tally) expect(topics map[string]*ledger.Ledger) {
	t.report.Missing = 0
	for topic, l := range topics {
		t.expected[topic] = l.Checksums()
		t.report.Missing += len(t.expected[topic]) - len(t.received[topic])
	}
}

func (t *tally) snapshot() Report {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.report
}

// missingOf returns the number of a topic's records that have not arrived yet.
func (t *tally) missingOf(topic string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.expected[topic]) - len(t.received[topic])
}

// read adds each complete line of a program's output.
func (t *tally) read(output io.Reader) {
	lines := bufio.NewReader(output)
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return
		}
		t.add(strings.TrimSuffix(line, "\n"))
	}
}

// add counts one line in the format that the package's documentation describes.
func (t *tally) add(line string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	kind, rest, _ := strings.Cut(line, " ")
	switch kind {
	case "record":
		problem := t.compare(strings.Fields(rest))
		if problem != "" {
			t.report.Failures = append(t.report.Failures, fmt.Sprintf("%s: the record %s", rest, problem))
		}
	case "error":
		t.report.Errors = append(t.report.Errors, rest)
	case "restart":
		t.report.Restarts = append(t.report.Restarts, rest)
	case "fatal":
		t.report.Failures = append(t.report.Failures, rest)
	default:
		t.report.Log = append(t.report.Log, line)
	}
}

// compare counts a record, and returns what is wrong with it, or "".
func (t *tally) compare(fields []string) string {
	if len(fields) == 4 {
		fields = append(fields, "1")
	}
	if len(fields) != 5 {
		return "has the wrong number of fields"
	}
	partition, partitionErr := strconv.ParseInt(fields[1], 10, 32)
	offset, offsetErr := strconv.ParseInt(fields[2], 10, 64)
	delivery, deliveryErr := strconv.Atoi(fields[4])
	if partitionErr != nil || offsetErr != nil || deliveryErr != nil {
		return "has a field that is not a number"
	}
	at := ledger.Position{Partition: int32(partition), Offset: offset}
	if t.expected[fields[0]][at] != fields[3] {
		return "differs from the ledger"
	}
	t.report.MostDeliveries = max(t.report.MostDeliveries, delivery)
	received := t.received[fields[0]]
	if received[at] {
		t.report.Duplicates++
		return ""
	}
	received[at] = true
	t.report.Missing--
	if t.ordered && offset > 0 && !received[ledger.Position{Partition: at.Partition, Offset: offset - 1}] {
		return "has arrived before its predecessor"
	}
	return ""
}
