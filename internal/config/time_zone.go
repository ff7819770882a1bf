package config

import (
	"fmt"
	"strings"
	"time"
)

// abbreviations has the offsets, in hours, that common names of time zones stand for. Package time
// would take a name that the machine's zone does not use for UTC.
var abbreviations = map[string][]float64{
	"Z": {0}, "UTC": {0}, "GMT": {0}, "WET": {0}, "WEST": {1}, "BST": {1}, "CET": {1}, "CEST": {2},
	"EET": {2}, "EEST": {3}, "MSK": {3}, "IST": {1, 2, 5.5}, "HKT": {8}, "JST": {9}, "KST": {9},
	"AEST": {10}, "AEDT": {11}, "NZST": {12}, "NZDT": {13}, "EDT": {-4}, "EST": {-5},
	"CDT": {-5, -4}, "CST": {-6, -5, 8}, "MDT": {-6}, "MST": {-7}, "PDT": {-7}, "PST": {-8, 8},
}

// zonesNamed returns the time zones that a name can denote. Without a name, Kafka's tools mean UTC,
// whereas its logs and date(1) mean the machine's zone.
func zonesNamed(name string, now time.Time) (zones []*time.Location, err error) {
	if name == "" {
		return []*time.Location{now.Location(), time.UTC}, nil
	}
	upper := strings.ToUpper(name)
	for _, layout := range []string{"-07:00", "-0700", "-07"} {
		if t, err := time.Parse(layout, name); err == nil {
			return []*time.Location{time.FixedZone(name, int(offsetOf(t).Seconds()))}, nil
		}
	}
	for quarter := range 4 { // the machine's zone can have another name in summer
		if local, offset := now.AddDate(0, -3*quarter, 0).Zone(); local == upper {
			return []*time.Location{time.FixedZone(local, offset)}, nil
		}
	}
	for _, hours := range abbreviations[upper] {
		zones = append(zones, time.FixedZone(upper, int(hours*3600)))
	}
	if len(zones) > 0 {
		return zones, nil
	}
	zone, err := time.LoadLocation(name)
	if err != nil {
		return nil, fmt.Errorf("has the unknown time zone %q; write an offset such as +01:00", name)
	}
	return []*time.Location{zone}, nil
}

// instants returns the times at which a clock in zone shows what wall shows in UTC. It returns both
// possible times for the hour that a change to or from daylight saving time repeats or skips.
func instants(wall time.Time, zone *time.Location) []time.Time {
	var exact, possible []time.Time
	for _, days := range []int{-1, 1} {
		offset := offsetOf(wall.AddDate(0, 0, days).In(zone))
		t := wall.Add(-offset).In(zone)
		possible = append(possible, t)
		if offsetOf(t) == offset {
			exact = append(exact, t)
		}
	}
	if len(exact) == 0 {
		return possible
	}
	return exact
}

func offsetOf(t time.Time) time.Duration {
	_, seconds := t.Zone()
	return time.Duration(seconds) * time.Second
}
