package config

import (
	"strings"
	"testing"
	"time"
)

// A typo must not select the default, which would turn encryption or the backup off.
func TestMisspelledVariablesAreRefused(t *testing.T) {
	for name, hint := range map[string]string{
		"TIERFS_ENCRYPTION_IDENTITY_FLE": "TIERFS_ENCRYPTION_IDENTITY_FILE",
		"TIERFS_ENCRYPTON_IDENTITY_FILE": "TIERFS_ENCRYPTION_IDENTITY_FILE",
		"TIERFS_BACKUP_ENABLE":           "TIERFS_BACKUP_ENABLED",
		"TIERFS_KAFKA_BOOTSTRAP_SERVER":  "TIERFS_KAFKA_BOOTSTRAP_SERVERS",
		"TIERFS_KAFKA_HOME_DIRECTORY":    "remove it",
	} {
		if _, err := Load(Input{Env: []string{name + "=x"}}); err == nil || !strings.Contains(err.Error(), hint) {
			t.Errorf("%s: got %v; want an error with %q", name, err, hint)
		}
	}
}

// Kubernetes gives each pod these variables for a Service with a name such as tierfs-kafka.
func TestVariablesOfServicesAreIgnored(t *testing.T) {
	for _, service := range []string{"KAFKA", "KAFKA_KAFKA_BOOTSTRAP", "BACKUP", "ENCRYPTION"} {
		for suffix := range strings.FieldsSeq(`SERVICE_HOST SERVICE_PORT SERVICE_PORT_TCP_CLIENTS PORT PORT_9092_TCP
			PORT_9092_TCP_PROTO PORT_9092_TCP_PORT PORT_9092_TCP_ADDR`) {
			c, err := Load(Input{Env: []string{"TIERFS_" + service + "_" + suffix + "=x"}})
			if err != nil || len(c.Warnings()) > 0 {
				t.Errorf("%s of %s gives an error or a warning: %v", suffix, service, err)
			}
		}
	}
}

func TestInvalidBackupSettings(t *testing.T) {
	for variable, key := range map[string]string{
		"TIERFS_BACKUP_INTERVAL=1 s":                               "backup.interval",
		"TIERFS_BACKUP_KEEP_DELETED=400 d":                         "backup.keep_deleted",
		"TIERFS_BACKUP_HISTORY=400 d":                              "backup.history",
		`TIERFS_RETENTION_TOPIC=[{name = "a", history = "400 d"}]`: "history",
		"TIERFS_KAFKA_BOOTSTRAP_SERVERS=kafka":                     "kafka.bootstrap_servers",
		"TIERFS_KAFKA_TOPIC_CONFIGS=true":                          "kafka.topic_configs",
		"TIERFS_KAFKA_COMMAND_CONFIG=/etc/props":                   "kafka.command_config",
		"TIERFS_KAFKA_ACCEPT_PLANS_FROM=s3://b/p":                  "kafka.accept_plans_from",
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

const historyRules = `
[[retention.topic]]
name = "erased"
history = "0 s"
[[retention.topic]]
name = "day"
history = "1 d"
[[retention.topic]]
name = "inherits"
[[retention.topic]]
name = "local"
tiered_storage = false
`

// The periods are the same after Encode, and after a reload from the default period.
func TestHistoryOf(t *testing.T) {
	const day = 24 * time.Hour
	topics := []string{"erased", "day", "inherits", "local", "other"}
	for backup, want := range map[string][]time.Duration{
		"enabled = false":                   {0, 0, 0, 0, 0},
		"enabled = true":                    {0, day, day, 0, day},
		"enabled = true\nhistory = \"2 d\"": {0, day, 2 * day, 0, 2 * day},
		"enabled = true\nhistory = \"0 s\"": {0, day, 0, 0, 0},
	} {
		c := load(t, "[backup]\n"+backup+historyRules, nil)
		enabled, _, _ := strings.Cut(backup, "\n")
		before := load(t, "[backup]\n"+enabled+historyRules, nil)
		reloaded := before.With(c, before.Changes(c, nil), AtOnce)
		for name, c := range map[string]*Config{"loaded": c, "encoded": load(t, string(c.Encode()), nil), "reloaded": reloaded} {
			for i, topic := range topics {
				if got := c.HistoryOf(topic); got != want[i] {
					t.Errorf("%q, %s: %s has a history of %v, want %v", backup, name, topic, got, want[i])
				}
			}
		}
	}
}

const inheritingRule = "[[retention.topic]]\nname = \"a\"\n"

func TestReloadShowsTheInheritedHistory(t *testing.T) {
	changes := load(t, inheritingRule, nil).Changes(load(t, "[backup]\nhistory = \"2 d\"\n"+inheritingRule, nil), nil)
	if len(changes) != 2 || !strings.Contains(changes[0].To, "history 2 d") || changes[1].Path != "backup.history" {
		t.Errorf("the reload reports %+v", changes)
	}
}

// An older version does not know the key, so Encode must write it only where the operator has.
func TestEncodeOmitsInheritedHistory(t *testing.T) {
	for file, want := range map[string]int{
		inheritingRule: 0,
		"[backup]\nhistory = \"2 d\"\n" + inheritingRule: 1,
		inheritingRule + "history = \"1 d\"":             1,
	} {
		if got := string(load(t, file, nil).Encode()); strings.Count(got, "history") != want {
			t.Errorf("%q is encoded as %q", file, got)
		}
	}
}
