package accident

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// awaitBackup waits for a complete recovery point with all records, and adds both to s.
func (w *world) awaitBackup(s *stored) {
	s.records, s.cleaned = map[string][]record{}, map[string][]record{}
	for _, name := range []string{victim, bystander} {
		s.records[name] = w.logs[name].records(w.logs[name].start)
		s.cleaned[name] = w.logs[name].cleanedRecords()
	}

	produced := time.Now()
	w.await("a recovery point is written", func() bool {
		return slices.ContainsFunc(w.nodes, func(n *node) bool { return n.status().Kafka.RecoveryPoint.After(produced) })
	})
	s.at = time.Now()

	tried := produced
	w.await("the recovery point is complete", func() bool {
		round := w.lastRound()
		if !round.After(tried) { // cat costs much more than a status
			return false
		}
		tried = round
		out := w.catWith(Cat{Topic: topic, At: s.at})
		return out.code == 0 && len(out.lacks(victim, s.records[victim]))+len(out.lacks(bystander, s.records[bystander])) == 0
	})
}

// lastRound returns the time of the latest round of any mount's backup.
func (w *world) lastRound() (last time.Time) {
	for _, n := range w.mounted() {
		if round := n.status().Backup.LastRound; round.After(last) {
			last = round
		}
	}
	return last
}

// output is the result of `tierfs cat`.
type output struct {
	command string
	code    int
	stderr  string
	records map[string][]record // by partition
}

func (w *world) cat() output { return w.catWith(Cat{Topic: topic}) }

func (w *world) catWith(c Cat) output {
	r := w.nodes[0].tierfs.Cat(c)
	if w.plan.accident != nil && strings.Contains(r.Stderr, "choose one with --cluster") { // meta.properties has changed
		c.Cluster = clusterID
		r = w.nodes[0].tierfs.Cat(c)
	}

	out := output{command: "cat", code: r.Code, stderr: strings.ReplaceAll(r.Stderr, "\n", " | "), records: map[string][]record{}}
	switch {
	case !c.At.IsZero():
		out.command += " --at"
	case c.IncludeRemoved:
		out.command += " --include-removed"
	}
	w.step("tierfs %s: exit status %d: %d records; %s", out.command, r.Code, strings.Count(r.Stdout, "\n"), out.stderr)

	for line := range strings.Lines(r.Stdout) {
		var printed struct {
			Partition int `json:"partition"`
			record
		}
		w.must(json.Unmarshal([]byte(line), &printed))
		name := fmt.Sprint(c.Topic, "-", printed.Partition)
		out.records[name] = append(out.records[name], printed.record)
	}
	return out
}

// lacks returns the records of want that the command has not printed.
func (out output) lacks(partition string, want []record) []record {
	return slices.DeleteFunc(slices.Clone(want), func(r record) bool { return slices.Contains(out.records[partition], r) })
}

var damagedOffsets = regexp.MustCompile(`offsets (\d+) to (\d+) cannot be read: \S+ a batch is damaged`)

// blamesDamage reports whether the command says that a damaged upload has a record's offset.
func (out output) blamesDamage(r record) bool {
	return slices.ContainsFunc(damagedOffsets.FindAllStringSubmatch(out.stderr, -1), func(match []string) bool {
		first, _ := strconv.ParseUint(match[1], 10, 64)
		last, _ := strconv.ParseUint(match[2], 10, 64)
		return first <= r.Offset && r.Offset <= last
	})
}

// checkBackup requires that the records that the backup had are recoverable, that a command which
// returns less says so, and that none returns a wrong record.
func (w *world) checkBackup(before *stored) {
	if w.plan.backup == noBackup {
		return
	}
	at, withRemoved, current := w.catWith(Cat{Topic: topic, At: before.at}), w.catWith(Cat{Topic: topic, IncludeRemoved: true}), w.cat()

	for _, name := range []string{victim, bystander} {
		p, all := w.logs[name], before.records[name]
		inLog := p.records(0)

		recoverable := func(records []record) bool {
			complete := func(out output) bool { return len(out.lacks(name, records)) == 0 }
			return slices.ContainsFunc([]output{at, withRemoved, current}, complete)
		}
		discardedEnd := func(r record) bool { return r.Offset >= baseOffset(lastSealed+1) && !slices.Contains(inLog, r) }
		if !recoverable(all) {
			v := lost
			if recoverable(slices.DeleteFunc(slices.Clone(all), discardedEnd)) {
				v = lostEnd
			}
			w.report(v, "%s: cat --at lacks %s: %s", name, describe(at.lacks(name, all)), at.stderr)
		}

		// Only --at owes the records that the log has lost at its end, and plain cat also begins where
		// a broker says that the log does.
		continued := slices.DeleteFunc(slices.Clone(all), func(r record) bool { return !slices.Contains(inLog, r) })
		served := slices.DeleteFunc(slices.Clone(continued), func(r record) bool { return r.Offset < p.highestStart() })

		// The history also has the version of a compacted log from before the cleaner's pass.
		w.checkOutput(at, name, all, func(r record) bool { return slices.Contains(all, r) || slices.Contains(before.cleaned[name], r) })
		w.checkOutput(withRemoved, name, continued, p.wasCommitted)
		w.checkOutput(current, name, served, p.wasCommitted)
	}
}

// checkOutput requires all records of owed or the exit status 1, and only valid records, in order.
func (w *world) checkOutput(out output, partition string, owed []record, valid func(record) bool) {
	missing := out.lacks(partition, owed)
	if slices.ContainsFunc(missing, out.blamesDamage) {
		w.report(readsDamage, "%s: %s lacks %s: %s", partition, out.command, describe(missing), out.stderr)
	}
	if len(missing) > 0 && out.code != 1 {
		v := silent
		if out.command == "cat" && len(out.records[partition]) > 0 && slices.Equal(missing, owed[:len(missing)]) {
			v = startsLate
		}
		w.report(v, "%s: %s lacks %s, and exits with %d: %s", partition, out.command, describe(missing), out.code, out.stderr)
	}

	printed := out.records[partition]
	for i, r := range printed {
		if !valid(r) || (i > 0 && r.Offset <= printed[i-1].Offset) {
			w.report(wrong, "%s: %s prints %.32q at offset %d, and exits with %d", partition, out.command, r.Value, r.Offset, out.code)
			return
		}
	}
}

func (p *partition) wasCommitted(r record) bool { return p.committed[r] }

// highestStart returns the highest log start offset of any replica.
func (p *partition) highestStart() uint64 {
	start := p.start
	for _, n := range p.running() {
		start = max(start, n.broker.Logs[p.name].Start)
	}
	return start
}

func describe(records []record) string {
	return fmt.Sprintf("%d records from offset %d to %d", len(records), records[0].Offset, records[len(records)-1].Offset)
}
