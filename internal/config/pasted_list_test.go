package config

import (
	"os"
	"path/filepath"
	"testing"
)

func TestBootstrapServersAsAList(t *testing.T) {
	for list, want := range map[string]string{`["a:9092", "b:9092"]`: "a:9092,b:9092", `[]`: "", `["a:9092", 9092]`: "an error"} {
		file := filepath.Join(t.TempDir(), "tierfs.toml")
		if err := os.WriteFile(file, []byte("kafka.bootstrap_servers = "+list), 0o600); err != nil {
			t.Fatal(err)
		}
		got := "an error"
		if c, err := Load(Input{File: file}); err == nil {
			got = c.Kafka.BootstrapServers
		}
		if got != want {
			t.Errorf("%s gives %q", list, got)
		}
	}
}
