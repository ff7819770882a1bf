package health

import (
	"fmt"
	"regexp"

	"github.com/tierfs/tierfs/internal/human"
)

// kafkaName matches the names that Kafka gives to directories, which need no quotes in a shell.
var kafkaName = regexp.MustCompile(`^[\w.-]+$`)

// maxRemoval is the length in bytes from which a command takes no further directory. The summary in
// the store would truncate a much longer one.
const maxRemoval = 1200

// strayPartitions finds the directories that Kafka has renamed because the cluster's metadata does
// not assign them to the broker.
func strayPartitions(m mount) finding {
	if len(m.Strays) == 0 {
		return finding{}
	}
	var (
		dirs, deleted []string
		remote        int64
	)
	for _, s := range m.Strays {
		dirs = append(dirs, s.Path)
		remote += s.RemoteBytes
		if s.TopicDeleted && kafkaName.MatchString(s.Path) {
			deleted = append(deleted, s.Path)
		}
	}

	f := finding{
		problem: fmt.Sprintf("Kafka does not serve %s in %s (%s); %s of that data are only in the store",
			count(int64(len(dirs)), "stray partition directory", "stray partition directories"), m.Mountpoint, abbreviateNames(dirs), size(remote)),
		fix: "keep a directory if its records may be needed, for example after the cluster's metadata was lost; " +
			"removing it deletes its objects from the store, except those that another volume references; the backup delays that by backup.keep_deleted",
	}
	if len(deleted) == 0 || len(m.BrokerStarts) > 0 { // a starting broker loads the stray directories too
		return f
	}

	f.problem += fmt.Sprintf("; Kafka no longer has the topic of %d of them, but their objects do not expire while the directories exist", len(deleted))
	f.fix = "keep the directories if the cluster's metadata was lost or restored; if their topics were deleted on purpose, run " + m.removal(deleted) +
		"; their objects are deleted once backup.keep_deleted has passed and the broker, which keeps the files open, has restarted"
	if len(deleted) < len(dirs) {
		f.fix += "; keep the other directories if their records may be needed"
	}
	return f
}

// removal returns the command that removes the first directories of the mount. Their names are
// relative, so that an incomplete copy of the command cannot remove the whole log directory.
func (m mount) removal(dirs []string) string {
	command := "cd " + human.ShellQuote(m.Mountpoint) + " && rm -r --"
	for i, dir := range dirs {
		if i > 0 && len(command) >= maxRemoval {
			return fmt.Sprintf("`%s`, and see the status again for %d more", command, len(dirs)-i)
		}
		command += " " + dir
	}
	return "`" + command + "`"
}
