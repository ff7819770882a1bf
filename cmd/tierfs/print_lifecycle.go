package main

import (
	"github.com/tierfs/tierfs/metrics/status"
)

// lifecycle prints the rows about the store's lifecycle rules.
func (t statusTable) lifecycle(l *status.Lifecycle) {
	if l == nil {
		return
	}
	for _, rule := range l.Rules {
		t.row("lifecycle", "%s", rule)
	}
	if l.NotChecked != "" {
		t.row("lifecycle", "the bucket's rules are not checked: %s", l.NotChecked)
	} else if len(l.Rules) == 0 {
		t.row("lifecycle", "no rule deletes or archives objects")
	}
}
