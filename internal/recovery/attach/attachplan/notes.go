package attachplan

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

var unusableNote = regexp.MustCompile(`^broker (\d+) gets no replicas in (.+?), which is `)

// migrateNotes fills the fields whose content a stored plan of 0.9.0 or earlier has in its notes.
func (p *Plan) migrateNotes() {
	notes := p.Notes
	p.Notes = nil
	for _, note := range notes {
		text, isOffsets := strings.CutPrefix(note, "group offsets: ")
		captured, isPoint := strings.CutPrefix(text, "from the recovery point of ")
		partition, reason, holdsBack := strings.Cut(text, " holds the recovery point back: ")
		switch {
		case isPoint:
			p.RecoveryPoint.Captured, _ = time.Parse(time.RFC3339Nano, captured) // a damaged note counts as no point
		case holdsBack:
			p.RecoveryPoint.HeldBackBy, p.RecoveryPoint.Reason = partition, reason
		case isOffsets:
			p.OffsetNotes = append(p.OffsetNotes, text)
		case strings.HasPrefix(note, "copy "):
			p.ManagedNotes = append(p.ManagedNotes, note)
		default:
			p.Notes = append(p.Notes, note)
		}

		if match := unusableNote.FindStringSubmatch(note); match != nil {
			node, _ := strconv.ParseInt(match[1], 10, 32)
			dir := LogDir{int32(node), match[2]}
			if !slices.Contains(p.Target.Unusable, dir) {
				p.Target.Unusable = append(p.Target.Unusable, dir)
			}
		}
	}
}
