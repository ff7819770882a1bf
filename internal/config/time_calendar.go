package config

import (
	"regexp"
	"strings"
	"time"
)

const (
	clockPattern = `\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?(?: ?[ap]m\b)?|\d\d? ?[ap]m\b`
	zonePattern  = `[+-][\d:]+|[a-z]+/\S+|[a-z]{1,4}\b`
)

// clockAndZone matches the time of day and its zone. The date is what remains: date(1) prints the year last.
var clockAndZone = regexp.MustCompile(`(?i)[ T](` + clockPattern + `) ?(` + zonePattern + `)?`)

// calendar returns every meaning of a date, with or without a time of day.
func calendar(text string, now time.Time, dateZone *time.Location) (candidates []time.Time, err error) {
	m := clockAndZone.FindStringSubmatch(text)
	if m == nil {
		for _, day := range parseDate(text) {
			candidates = append(candidates, time.Date(day.Year(), day.Month(), day.Day(), 0, 0, 0, 0, dateZone))
		}
		return candidates, nil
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
	for _, zone := range zones {
		days := parseDate(date)
		year, month, today := now.In(zone).Date()
		switch strings.ToLower(date) {
		case "today":
			days = append(days, time.Date(year, month, today, 0, 0, 0, 0, time.UTC))
		case "yesterday":
			days = append(days, time.Date(year, month, today-1, 0, 0, 0, 0, time.UTC))
		}
		for _, day := range days {
			candidates = append(candidates, instants(day.Add(clock), zone)...)
		}
	}
	return candidates, nil
}

// parseDate returns the days that text can denote, each as 00:00 UTC. 01/02/2026 denotes two.
func parseDate(text string) (days []time.Time) {
	for _, layout := range []string{
		time.DateOnly, "2/1/2006", "1/2/2006", "2 January 2006", "2 Jan 2006",
		"Mon Jan 2 2006", "Mon 2 Jan 2006", "Mon, 2 Jan 2006", // date(1)
	} {
		day, err := time.Parse(layout, text)
		// Package time ignores the weekday.
		weekdayFits := !strings.HasPrefix(layout, "Mon") || strings.HasPrefix(text, day.Format("Mon"))
		if err == nil && weekdayFits {
			days = append(days, day)
		}
	}
	return days
}

// timeOfDay returns the time since midnight that a clock shows.
func timeOfDay(text string) (time.Duration, bool) {
	text = strings.ToUpper(strings.ReplaceAll(text, " ", ""))
	for _, layout := range []string{time.TimeOnly, "15:04", "3:04:05PM", time.Kitchen, "3PM"} {
		if t, err := time.Parse(layout, text); err == nil {
			return t.Sub(time.Date(0, time.January, 1, 0, 0, 0, 0, time.UTC)), true
		}
	}
	return 0, false
}
