//go:build nightly

package recovery

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// formatCommand matches the arguments of the kafka-storage.sh command that restore prints.
var formatCommand = regexp.MustCompile("`kafka-storage\\.sh (format [^`]+)`")

// TestRecoveryOfDynamicVoter restores the directory of a controller in a dynamic quorum. Kafka
// accepts the format command that restore prints, and that command starts no second quorum.
func TestRecoveryOfDynamicVoter(t *testing.T) {
	t.Parallel()
	const storageTool = "kafka.tools.StorageTool"
	f := fixture.NewNode(t, fixture.FSStore(t), rig.Options{Settings: fixture.PromptManifests})
	ports, err := child.FreePorts(1)
	f.Must(err)
	controller := fmt.Sprint("127.0.0.1:", ports[0])
	f.Must(f.Broker.Configure(map[string]string{
		"controller.quorum.voters":            "",
		"controller.quorum.bootstrap.servers": controller,
		"listeners":                           "PLAINTEXT://" + f.Broker.Bootstrap() + ",CONTROLLER://" + controller,
		"metadata.log.dir":                    f.View(),
	}))
	f.Must(f.Daemon.Start(f.Ctx))
	_, err = fixture.Install.Tool(f.Ctx, storageTool, "format", "--standalone", "--cluster-id", "dGllcmZzLXRpZXJmcy0wMQ", "--config", f.Broker.Properties())
	f.Must(err)
	if !hasVoters(f) {
		t.Fatal("--standalone has written no set of voters")
	}
	f.Must(f.Broker.Start(f.Ctx))
	f.MustDo("create", "topic=orders", "min=1000", "max=3000", "config.segment.bytes=1048576")
	f.MustDo("produce", "topic=orders", "records=1000", "batch=65536")
	archiveTopics(f, "orders")
	volume, id := f.Status().Volume, topicIDOf(f, "orders-0")
	f.Must(f.Broker.Kill())
	f.Must(f.Daemon.Stop())
	f.Wipe()

	output := restoreUploaded(f, "restore", "--config", f.Daemon.Config(), "--volume", volume, "--take-ownership", "--topic-id", "orders="+id, f.BackingDir)
	command := formatCommand.FindStringSubmatch(output)
	if command == nil {
		t.Fatalf("restore prints no format command:\n%s", output)
	}
	args := strings.Fields(command[1])
	args[slices.Index(args, "--config")+1] = f.Broker.Properties()
	f.Must(f.Daemon.Start(f.Ctx))
	_, err = fixture.Install.Tool(f.Ctx, storageTool, args...)
	f.Must(err)
	_, err = os.Stat(filepath.Join(f.View(), "meta.properties"))
	f.Must(err)
	if hasVoters(f) {
		t.Error("the command has written a set of voters")
	}
}

// hasVoters reports whether a snapshot of the metadata log names the voters of a quorum.
func hasVoters(f *fixture.Node) bool {
	snapshots, err := filepath.Glob(filepath.Join(f.View(), "__cluster_metadata-0", "*.checkpoint"))
	f.Must(err)
	return slices.ContainsFunc(snapshots, func(path string) bool {
		data, err := os.ReadFile(path)
		f.Must(err)
		return strings.Contains(string(data), "CONTROLLER") // the name of a voter's listener
	})
}
