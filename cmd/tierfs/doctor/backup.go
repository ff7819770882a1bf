package doctor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/backup/clusterwatch"
)

// kafkaTimeout is how long `tierfs doctor` waits for a broker.
const kafkaTimeout = 10 * time.Second

// diagnoseBackup checks the connection to Kafka, without which a backup has only records. dir is nil for
// a mounted directory, whose daemon reports its own requests, and for one that cannot be opened.
func diagnoseBackup(ctx context.Context, c *config.Config, dir *preflight.BackingDir) []Diagnosis {
	switch {
	case c.Kafka.BootstrapServers != "":
		return []Diagnosis{diagnoseKafka(ctx, c, dir)}
	case c.Backup.Enabled:
		return []Diagnosis{{Finding: "the backup will have no topic settings, group offsets or ACLs", Fix: "set kafka.bootstrap_servers", Warning: true}}
	}
	return nil
}

// diagnoseExclusions names the topics that the backup leaves out.
func diagnoseExclusions(all []status.Exclusion) (found []Diagnosis) {
	for _, e := range all {
		d := Diagnosis{Finding: "the backup excludes " + health.ExclusionText(e)}
		if problem, fix := health.UnexpectedExclusion(e); problem != "" {
			d = Diagnosis{Finding: problem, Fix: fix, Warning: true}
		}
		found = append(found, d)
	}
	return found
}

// diagnoseUnmountedBackup is diagnoseExclusions for the next mount of a directory.
func diagnoseUnmountedBackup(c *config.Config) []Diagnosis {
	if !c.Backup.Enabled {
		return nil
	}
	ended, err := endedTopics(c.Mount.Source)
	if err != nil {
		return []Diagnosis{{Finding: "which topics the backup excludes: " + err.Error(), NotChecked: true}}
	}

	_, err = os.Stat(filepath.Join(c.Mount.Source, backing.StateDir, backing.TieringOffFile))
	return diagnoseExclusions(health.BackupExclusions(c, ended, err == nil))
}

// endedTopics returns the Kafka topics in a backing directory, and whether their tiering was ended.
func endedTopics(backingDir string) (map[string]bool, error) {
	kafka, err := layout.Find(layout.Kafka, 0)
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(backingDir)
	if err != nil {
		return nil, err
	}

	ended := map[string]bool{}
	for _, entry := range entries {
		p, excluded := kafka.Classify(entry.Name())
		if excluded != "" || !entry.IsDir() {
			continue
		}

		dir, err := os.Open(filepath.Join(backingDir, entry.Name()))
		if err != nil {
			return nil, err
		}
		state, err := backing.ReadPartition(int(dir.Fd()))
		dir.Close()
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, fmt.Errorf("%s: %w", entry.Name(), err)
		}
		ended[p.Topic] = ended[p.Topic] || state.Never == status.ReasonTieringOff
	}
	return ended, nil
}

// refusal matches the errors of Kafka that last until the credentials or their ACLs are corrected.
var refusal = regexp.MustCompile(`_AUTHORIZATION_FAILED|SASL_AUTHENTICATION_FAILED|UNSUPPORTED_SASL_MECHANISM`)

// diagnoseKafka connects to a broker. A mount needs none, so only unusable settings are an error.
func diagnoseKafka(ctx context.Context, c *config.Config, dir *preflight.BackingDir) Diagnosis {
	settings := c.Kafka
	bootstrap := settings.BootstrapServers
	client, err := kafkaclient.New(bootstrap, settings.CommandConfig)
	if err != nil {
		return Diagnosis{Finding: "the connection to Kafka cannot be set up: " + human.OneLine(err), Fix: "correct kafka.command_config"}
	}
	defer client.Close()
	connecting, cancel := context.WithTimeout(ctx, kafkaTimeout)
	defer cancel()
	if err := client.Ping(connecting); err != nil {
		return unreachableKafka(bootstrap, err)
	}

	var cluster string
	if dir != nil {
		meta, _ := kafka.ReadMountedMeta(c.Mount.Source) // a directory that is not formatted yet fits any cluster
		cluster = meta["cluster.id"]
	}
	// Ping has reached only one of the servers. The others may be down, which is no fault.
	_, err = kafkaclient.Verify(connecting, bootstrap, settings.CommandConfig, cluster)
	if errors.Is(err, kafkaclient.ErrReadReplica) || errors.Is(err, kafkaclient.ErrOtherCluster) {
		return Diagnosis{Finding: human.OneLine(err), Fix: "name the cluster's brokers in kafka.bootstrap_servers"}
	}
	if dir != nil {
		if err := readClusterState(ctx, c, cluster); err != nil {
			isRefused := refusal.MatchString(err.Error())
			const grant = "grant the ACLs in docs/backup.md#connect-to-a-secured-cluster"
			return Diagnosis{
				Finding: "a mount could not read the whole cluster state from Kafka: " + human.OneLine(err),
				Fix:     grant + human.When(!isRefused, ", or start the broker that is down"),
				Warning: !isRefused,
			}
		}
	}

	ctx, cancel = context.WithTimeout(ctx, kafkaTimeout)
	defer cancel()
	responds := "Kafka at " + bootstrap + " responds"
	if settings.AutoSeed && kafkaclient.LeadsToOneBroker(ctx, bootstrap, client) {
		return Diagnosis{
			Finding: responds + ", but the address leads to only one of the brokers, which could not be seeded after a disk replacement",
			Fix:     "name at least two brokers in kafka.bootstrap_servers",
			Warning: true,
		}
	}
	return Diagnosis{Finding: responds}
}

// unreachableKafka describes a failed connection.
func unreachableKafka(bootstrap string, err error) Diagnosis {
	if refusal.MatchString(err.Error()) {
		finding := fmt.Sprintf("Kafka at %s refuses the credentials: %s", bootstrap, human.OneLine(err))
		return Diagnosis{Finding: finding, Fix: "correct kafka.command_config"}
	}
	return Diagnosis{
		Finding: fmt.Sprintf("Kafka at %s does not respond: %s", bootstrap, human.OneLine(err)),
		Fix:     "if a broker is running, correct kafka.bootstrap_servers or kafka.command_config",
		Warning: true,
	}
}

// readClusterState sends the requests of the next mount to Kafka.
func readClusterState(ctx context.Context, c *config.Config, cluster string) error {
	local, _ := endedTopics(c.Mount.Source) // without them, only a topic that Kafka hides goes unnoticed
	maps.DeleteFunc(local, func(name string, _ bool) bool { return strings.HasPrefix(name, "__") })
	topics := slices.Collect(maps.Keys(local))
	return clusterwatch.Check(ctx, c.Kafka.BootstrapServers, c.Kafka.CommandConfig, cluster, topics, c.Backup.Enabled)
}
