package layout_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
)

// Threads are recognized by their names as the kernel truncates them, and as newer Java versions
// abbreviate them.
func TestThreads(t *testing.T) {
	for name, want := range map[string]bool{
		"kafka-log-clean": true,
		"kafka-l..read-0": true,
		"ReplicaAlterLog": true,
		"Replica..ead-12": true,
		"ReplicaFetcherT": true,
		"Replica..ad-0-1": true,
		"log-recovery-/v": true,
		"log-rec..afka-0": true,
		"kafka-3-metadat": true,
		"kafka-1001-meta": true,
		"kafka-214748364": true,
		"kafka-3..andler": true,

		"kafka-3-raft-io": false,
		"kafka-3..thread": false,
		"kafka-3":         false,
		"":                false,
		"java":            false,
		"log":             false,
		"kafka-scheduler": false,
		"kafka-s..uler-3": false,
		"kafka-..uler-3":  false,
		"log-closing-/va": false,
		"log-clo..afka-0": false,
		"data-plane-kafk": false,
		"data-pl..dler-7": false,
		"Replica..er-7":   false,
		"..":              false,
	} {
		if got := layout.GivesUp(name); got != want {
			t.Errorf("%q: %v", name, got)
		}
	}
}

// Java 26 keeps the beginning and the end of a thread's name.
func TestThreadsThatServeClients(t *testing.T) {
	kafka, err := layout.Find(layout.Kafka, 0)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{
		"data-plane-kafk": true,
		"data-pl..dler-7": true,
		"data-pl..TEXT-0": true,
		"data-pl..-SSL-3": true,

		"control-plane-k": false,
		"kafka-l..read-0": false,
		"data":            false,
		"..":              false,
	} {
		if got := kafka.ServesClients(name); got != want {
			t.Errorf("%q: %v", name, got)
		}
	}
}

// The kernel's 15 bytes of Java 25's name end just before the number. Java 26 keeps the number.
func TestThreadsThatCheckSends(t *testing.T) {
	kafka, err := layout.Find(layout.Kafka, 0)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{
		"kafka-scheduler": true,
		"kafka-s..uler-0": true,
		"kafka-s..ler-12": true,

		"kafka-socket-ac": false,
		"kafka-s..ptor-0": false,
		"kafka-log-clean": false,
		"kafka-l..read-0": false,
		"kafka-3..andler": false,
		"data-plane-kafk": false,
		"data-pl..dler-7": false,
		"kafka":           false,
		"..":              false,
		"":                false,
	} {
		if got := kafka.ChecksSends(name); got != want {
			t.Errorf("%q: %v", name, got)
		}
	}

	generic, err := layout.Find(layout.Generic, 0)
	if err != nil {
		t.Fatal(err)
	}
	if generic.ChecksSends("kafka-scheduler") {
		t.Error("the generic layout has a thread that checks sends")
	}
}
