package config

import (
	"strings"
	"testing"
)

// Released versions ignore these variables, so they must not stop a mount.
func TestUnknownBackupVariablesOnlyWarn(t *testing.T) {
	for name, hint := range map[string]string{
		"TIERFS_BACKUP_ENABLE":          "TIERFS_BACKUP_ENABLED",
		"TIERFS_KAFKA_BOOTSTRAP_SERVER": "TIERFS_KAFKA_BOOTSTRAP_SERVERS",
		"TIERFS_KAFKA_HOME_DIRECTORY":   "remove it",
	} {
		c, err := Load(Input{Env: []string{name + "=x"}})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if warnings := c.Warnings(); len(warnings) != 1 || !strings.Contains(warnings[0].Error(), hint) {
			t.Errorf("%s: the warnings are %v; want one with %q", name, warnings, hint)
		}
	}
}

func TestInvalidBackupSettings(t *testing.T) {
	for variable, key := range map[string]string{
		"TIERFS_BACKUP_INTERVAL=1 s":             "backup.interval",
		"TIERFS_BACKUP_KEEP_DELETED=400 d":       "backup.keep_deleted",
		"TIERFS_KAFKA_BOOTSTRAP_SERVERS=kafka":   "kafka.bootstrap_servers",
		"TIERFS_KAFKA_TOPIC_CONFIGS=true":        "kafka.topic_configs",
		"TIERFS_KAFKA_COMMAND_CONFIG=/etc/props": "kafka.command_config",
	} {
		c, err := Load(Input{Env: []string{variable}})
		if err != nil {
			t.Fatalf("%s: %v", variable, err)
		}
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s: the error is %v; want one that names %s", variable, err, key)
		}
	}
}
