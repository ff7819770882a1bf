package timeflag

import (
	"regexp"
	"strings"
	"time"
)

const (
	clockPattern = `\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?(?: ?[ap]m\b)?|\d\d? ?[ap]m\b`
	zonePattern  = `(?:UTC|GMT)?[+-][\d:]+|[a-z]+/\S+|[a-z]{1,4}\b`
)

var (
	clockAndZone = regexp.MustCompile(`(?i)(?:^| at |[ T])(` + clockPattern + `) ?(` + zonePattern + `)?`)
	hourOnly     = regexp.MustCompile(`(T\d\d)([Z+-])`)           // date -Ihours
	offsetName   = regexp.MustCompile(`( [+-]\d{4}) [A-Z]{3,4}$`) // +0100 CET
	weekday      = regexp.MustCompile(`(?i)^(mon|tue|wed|thu|fri|sat|sun)[a-z]* `)
)

// calendar returns every meaning of a date, a time of day, or both.
func calendar(text string, now time.Time, dateZone *time.Location) ([]time.Time, error) {
	text = hourOnly.ReplaceAllString(text, "$1:00$2")
	text = offsetName.ReplaceAllString(text, "$1")
	m := clockAndZone.FindStringSubmatch(text)
	if m == nil {
		return midnights(text, now, dateZone), nil
	}
	clock, ok := timeOfDay(m[1])
	if !ok {
		return nil, nil
	}
	zones, err := zonesNamed(m[2], now)
	if err != nil {
		return nil, err
	}
	date := strings.TrimSpace(strings.Replace(text, m[0], " ", 1))
	var candidates []time.Time
	for _, zone := range zones {
		today := dayOf(now.In(zone))
		days := parseDate(date, today)
		if date == "" {
			days = []time.Time{today}
		}
		if date == "" && clock > sinceMidnight(now.In(zone)) { // "23:50" shortly after midnight
			days = append(days, today.AddDate(0, 0, -1))
		}
		for _, day := range days {
			candidates = append(candidates, instants(day.Add(clock), zone)...)
		}
	}
	return candidates, nil
}

// midnights returns the meanings of a date without a time of day.
func midnights(text string, now time.Time, zone *time.Location) (candidates []time.Time) {
	switch strings.ToLower(text) { // date(1) keeps the time of day, whereas people mean their midnight
	case "today":
		return append(instants(dayOf(now), now.Location()), now.Truncate(time.Second))
	case "yesterday":
		return midnights("today", now.AddDate(0, 0, -1), zone)
	}
	for _, day := range parseDate(text, dayOf(now)) {
		candidates = append(candidates, time.Date(day.Year(), day.Month(), day.Day(), 0, 0, 0, 0, zone))
	}
	return candidates
}

// parseDate returns the days that text can denote, each as 00:00 UTC. 01/02/2026 denotes two.
func parseDate(text string, today time.Time) (days []time.Time) {
	text = strings.Join(strings.Fields(strings.ReplaceAll(text, ",", " ")), " ")
	switch strings.ToLower(text) {
	case "today":
		return []time.Time{today}
	case "yesterday":
		return []time.Time{today.AddDate(0, 0, -1)}
	}
	named := weekday.FindString(text)
	for _, layout := range []string{
		"2006-1-2", "2006/1/2", "2.1.2006", "2/1/2006", "1/2/2006",
		"Jan 2 2006", "2 Jan 2006", "January 2 2006", "2 January 2006",
	} {
		day, err := time.Parse(layout, text[len(named):])
		weekdayFits := named == "" || strings.EqualFold(named[:3], day.Format("Mon"))
		if err == nil && weekdayFits {
			days = append(days, day)
		}
	}
	return days
}

func timeOfDay(text string) (time.Duration, bool) {
	text = strings.ToUpper(strings.ReplaceAll(text, " ", ""))
	for _, layout := range []string{"15:04:05", "15:04", "3:04:05PM", "3:04PM", "3PM"} {
		if t, err := time.Parse(layout, text); err == nil {
			return sinceMidnight(t), true
		}
	}
	return 0, false
}

// dayOf returns the date of t in its own zone, as 00:00 UTC.
func dayOf(t time.Time) time.Time {
	return time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, time.UTC)
}

// sinceMidnight returns the time of day that a clock in t's zone shows.
func sinceMidnight(t time.Time) time.Duration { return t.Add(offsetOf(t)).Sub(dayOf(t)) }
