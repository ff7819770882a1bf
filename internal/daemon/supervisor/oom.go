package supervisor

import (
	"os"
	"path/filepath"
	"strings"
)

// These are the values of oom_score_adj.
const (
	// supervisorOOMScore is the only value that protects a process if its cgroup has
	// memory.oom.group=1, which the kubelet sets for every container on cgroup v2. The supervisor
	// needs little memory, so killing it would not help.
	supervisorOOMScore = "-1000"
	// daemonOOMScore makes the OOM killer prefer almost any other process. The daemon must remain
	// killable, or it would hang in a cgroup that has run out of memory.
	daemonOOMScore = "-900"

	oomScoreFile = "oom_score_adj"
)

// exemptFromOOM exempts the process with this directory in /proc from the OOM killer. That needs
// CAP_SYS_RESOURCE.
func exemptFromOOM(proc string) error {
	return os.WriteFile(filepath.Join(proc, oomScoreFile), []byte(supervisorOOMScore), 0)
}

// endOOMExemption makes a daemon killable if it has inherited the supervisor's exemption.
func endOOMExemption(proc string) error {
	path := filepath.Join(proc, oomScoreFile)
	score, err := os.ReadFile(path)
	if err != nil || strings.TrimSpace(string(score)) != supervisorOOMScore {
		return err
	}
	return os.WriteFile(path, []byte(daemonOOMScore), 0)
}
