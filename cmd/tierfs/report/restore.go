package report

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"text/tabwriter"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/internal/recovery/restore"
)

// Notes prints each note on a line.
func Notes(w io.Writer, notes ...string) {
	for _, note := range notes {
		fmt.Fprintln(w, "note: "+note)
	}
}

// mountIdentity returns the encryption flags for the mount that follows a restore, each with a
// leading space, and a note if the restore's identity is not enough for that mount.
func mountIdentity(e config.Encryption, keys keystore.Status) (flags string, notes []string) {
	switch {
	case keys.Problem != nil:
		return " --encryption-identity-file IDENTITY", []string{"a mount with this identity cannot upload, which is normal for a recovery key; " +
			`mount with the brokers' identity, or see docs/reference/encryption.md#a-lost-identity`}
	case e.IdentityCommand != "":
		flags = " --encryption-identity-command COMMAND" // the command may contain a token
	case e.IdentityFile != "":
		file, _ := filepath.Abs(e.IdentityFile)
		flags = " --encryption-identity-file " + human.ShellQuote(cmp.Or(file, e.IdentityFile))
	}
	return flags + human.When(e.DecryptOnly, " --encryption-decrypt-only"), nil
}

// Restored prints the summary of a restore, and the next steps if it is complete.
func Restored(out io.Writer, r *ctl.Restore, result ctl.Restored, encryption config.Encryption, complete bool) {
	keyFlags, keyNotes := mountIdentity(encryption, result.Keys)
	Notes(out, keyNotes...)
	restored := "restored volume %s into %s; this run restored %s, %s\n"
	added := "added"
	recreated := "was recreated"
	if r.DryRun {
		restored = "would restore volume %s into %s: %s, %s\n"
		added = "would add"
		recreated = "would be recreated"
	}
	fmt.Fprintf(out, restored, result.Volume, r.Dir,
		human.Quantity(int64(result.Partitions), "partition"), human.Segments(result.Segments, result.Bytes))
	if len(result.Tails) > 0 {
		var offsets int64
		for _, tail := range result.Tails {
			offsets += int64(tail.To - tail.From + 1)
		}
		fmt.Fprintf(out, "the backup or another replica's objects %s the last %s of %s\n", added,
			human.Quantity(offsets, "offset"), human.Quantity(int64(len(result.Tails)), "partition"))
	}
	if result.Partitions == 0 && !r.Older {
		fmt.Fprintln(out, ".tierfs "+recreated+"; the partitions in the directory and their evicted segments are unchanged")
	}
	mount := fmt.Sprintf("`tierfs mount --store %s%s %s`", human.ShellQuote(result.Location), keyFlags, human.ShellQuote(r.Dir))
	switch {
	case r.DryRun:
		fmt.Fprintln(out, "dry run: nothing was changed")
	case !complete:
	case result.Clone:
		fmt.Fprintf(out, "next: %s. The clone's broker needs its own cluster. After the rehearsal, unmount the directory and run `tierfs gc --from STORE %s`\n", mount, result.Volume)
	default:
		fmt.Fprintf(out, "next: %s, follow the notes above, and then start the broker\n", mount)
	}
}

// Volumes prints the volumes that `tierfs restore` can restore.
func Volumes(w io.Writer, volumes []restore.ListedVolume) error {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "VOLUME\tNODE\tCLUSTER\tLAST SEEN\tPARTITIONS\tSEGMENTS\tSIZE")
	for _, v := range volumes {
		clone := ""
		if v.Clone {
			clone = "\t(a clone)"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%d\t%d\t%s%s\n", v.Volume, cmp.Or(v.Node, "-"), cmp.Or(v.Cluster, "-"), ago(v.LastSeen), v.Partitions, v.Segments, human.Size(v.Bytes), clone)
	}
	return table.Flush()
}
