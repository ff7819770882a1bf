package binaries

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"time"
)

// shortWaits has the values that [ShortWaits] gives to constants, by file and name. These waits are
// parts of the protocols between volumes, so tierfs has no settings for them. The values keep the
// order on which the protocols rely: a claim ends before a deletion continues, and several
// heartbeats fit into their timeout.
var shortWaits = map[string]map[string]time.Duration{
	"internal/bucket/owner.go":                      {"HeartbeatTimeout": 15 * time.Second},
	"internal/bucket/tail/tail.go":                  {"ReplicationLag": 2 * time.Second},
	"internal/daemon/mountstatus/publisher.go":      {"minCheckInterval": time.Second / 2, "maxCheckInterval": time.Second, "changeInterval": time.Second},
	"metrics/health/lost_records.go":                {"lostWarning": 3 * time.Second},
	"metrics/health/seeding.go":                     {"seedingShown": 3 * time.Second},
	"internal/recovery/attach/attachdir/confirm.go": {"confirmationTTL": 20 * time.Second, "checkInterval": time.Second},
	"upload/backup/collect.go":                      {"GracePeriod": 4 * time.Second},
	"internal/bucket/share/group.go":                {"DefaultWait": 3 * time.Second, "DefaultClaimTTL": 3 * time.Second},
	"internal/bucket/share/members.go":              {"AnnounceInterval": 5 * time.Second, "AloneInterval": 2 * time.Second, "StaggerWindow": time.Second},
	"internal/volume/deletion/collector.go":         {"inUseBackoff": time.Second},
	"internal/volume/ownership/heartbeat.go":        {"HeartbeatInterval": 2 * time.Second},
	"upload/housekeep/announce.go":                  {"AnnounceFirst": time.Second, "AnnounceChanges": 2 * time.Second},
}

// compileShortWaits builds [ShortWaits] from changed copies of the files in shortWaits.
func compileShortWaits(ctx context.Context, root, path string) error {
	replacements := map[string]string{}
	for file, waits := range shortWaits {
		source, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			return err
		}

		for name, wait := range waits {
			declaration := regexp.MustCompile(`(?m)^((?:const |\t)` + name + ` +=) .*$`)
			if n := len(declaration.FindAll(source, -1)); n != 1 {
				return fmt.Errorf("%s has %d declarations of %s", file, n, name)
			}
			source = declaration.ReplaceAll(source, fmt.Appendf(nil, "$1 time.Duration(%d)", wait))
		}

		replacements[file] = fmt.Sprintf("%s.%d.go", path, len(replacements))
		if err := os.WriteFile(replacements[file], source, 0o600); err != nil {
			return err
		}
	}
	return compileReplaced(ctx, root, path, replacements)
}
