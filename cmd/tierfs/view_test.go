//go:build system

package main

import (
	"os"
	"testing"
)

// The page takes its heading from these fields.
func TestStatusNamesHostAndBroker(t *testing.T) {
	w := newWorld(t, 1)
	w.mount()
	defer w.stop()
	host, err := os.Hostname()
	if s := w.status(); err != nil || s.Hostname != host || s.BrokerID != "1" {
		t.Errorf("the status names broker %q on %q, want 1 on %q (%v)", s.BrokerID, s.Hostname, host, err)
	}
}
