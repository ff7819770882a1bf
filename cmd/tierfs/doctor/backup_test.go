package doctor

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
)

func TestDiagnoseBackup(t *testing.T) {
	running := fakekafka.Start(t, "cluster", nil)
	replica := fakekafka.StartReadReplica(t, "cluster")
	for name, test := range map[string]struct {
		bootstrap, commandConfig string
		finding                  string
		warning, mountFails      bool
	}{
		"no connection":    {finding: "no topic settings, group offsets or ACLs", warning: true},
		"a running broker": {bootstrap: running, finding: running + " responds"},
		"a wrong port":     {bootstrap: "127.0.0.1:1", finding: "127.0.0.1:1 does not respond", warning: true},
		"a read replica":   {bootstrap: running + "," + replica, finding: replica + ": the server is a read replica", mountFails: true},
		"a missing file":   {bootstrap: running, commandConfig: filepath.Join(t.TempDir(), "none"), finding: "none", mountFails: true},
	} {
		t.Run(name, func(t *testing.T) {
			var c config.Config
			c.Backup.Enabled = true
			c.Kafka.BootstrapServers = test.bootstrap
			c.Kafka.CommandConfig = test.commandConfig
			found := diagnoseBackup(t.Context(), &c, nil)
			if len(found) != 1 || !strings.Contains(found[0].Finding, test.finding) {
				t.Fatalf("found %+v, want %q", found, test.finding)
			}
			if found[0].Warning != test.warning || MountWouldFail(found) != test.mountFails {
				t.Errorf("found %+v", found)
			}
		})
	}
}
