package clients

import (
	"bufio"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
)

func startKcat(o Options, t *tally) (stop func() error, err error) {
	var stops []func() error
	for topic := range o.Topics {
		cmd := exec.Command("kcat", "-b", o.Bootstrap, "-X", "auto.offset.reset=earliest", "-u", "-f", `%p %o %S\n%s`, "-G", o.Group+"-"+topic, topic)
		k := kcatOutput{t, topic}
		stop, err := startProcess(cmd, t, k.readRecords, k.readLog)
		if err != nil {
			return nil, errors.Join(err, stopAll(stops))
		}
		stops = append(stops, stop)
	}
	return func() error { return stopAll(stops) }, nil
}

// kcatOutput translates the output of one kcat into events.
type kcatOutput struct {
	tally *tally
	topic string
}

// readRecords reads a line with a partition, an offset and a size, and then a value of that size.
func (k kcatOutput) readRecords(output io.Reader) {
	in := bufio.NewReader(output)
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}

		var partition, offset, size int64
		if _, err := fmt.Sscan(line, &partition, &offset, &size); err != nil {
			k.tally.add(fmt.Sprintf("fatal %s kcat has printed %q", k.topic, line))
			continue
		}

		checksum := sha256.New()
		if _, err := io.CopyN(checksum, in, size); err != nil {
			return
		}
		k.tally.add(fmt.Sprintf("record %s %d %d %x", k.topic, partition, offset, checksum.Sum(nil)))
	}
}

func (k kcatOutput) readLog(output io.Reader) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		line := lines.Text()
		if strings.HasPrefix(line, "% ERROR") {
			line = "error " + k.topic + " " + line
		}
		k.tally.add(line)
	}
}
