package attach

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// isPlanned reports whether an existing topic has the plan's replicas, and so may have opened its
// directories. An automatically created topic differs in that it has no settings.
func isPlanned(t *attachplan.Topic, partitions []Replicas, configs map[string]string) bool {
	return (len(t.Configs) == 0 || len(configs) > 0) &&
		slices.EqualFunc(t.Partitions, partitions, func(p attachplan.Partition, r Replicas) bool {
			return slices.Equal(distinct(p.Replicas), distinct(r.Assigned))
		})
}

// checkSettings fails an existing topic unless it has all planned settings. Kafka does not record
// which client has created a topic, so they are the only evidence. Attach never changes them.
func (e *execution) checkSettings(t *attachplan.Topic, configs map[string]string) {
	overrides := e.flags.overrides(t)
	planned := maps.Clone(t.Configs)
	maps.DeleteFunc(planned, func(key, _ string) bool {
		value, overridden := overrides[key]
		return overridden && sameValue(configs[key], value)
	})
	if list := lacking(planned, configs); list != "" {
		e.fail(t.Name, fmt.Errorf("the target cluster has a topic of this name without the plan's %s; if another client has created it, "+
			"delete it and attach again; if it is the attached topic, restore those settings with kafka-configs.sh and repeat the command", list))
	} else if list := lacking(overrides, configs); list != "" {
		e.report.Problems = append(e.report.Problems, fmt.Sprintf("%s: the topic already existed, and does not have %s; "+
			"kafka-configs.sh changes its settings", t.Name, list))
	}
}

// lacking lists the wanted settings that are not among the actual ones.
func lacking(wanted, actual map[string]string) string {
	var list []string
	for _, key := range slices.Sorted(maps.Keys(wanted)) {
		if !sameValue(actual[key], wanted[key]) {
			list = append(list, key+"="+wanted[key])
		}
	}
	return strings.Join(list, ", ")
}

// sameValue compares two values of a setting. Kafka normalizes lists, booleans and numbers.
func sameValue(a, b string) bool {
	a = strings.ReplaceAll(a, " ", "")
	b = strings.ReplaceAll(b, " ", "")
	x, errA := strconv.ParseFloat(a, 64)
	y, errB := strconv.ParseFloat(b, 64)
	sameNumber := errA == nil && errB == nil && x == y
	return strings.EqualFold(a, b) || sameNumber
}
