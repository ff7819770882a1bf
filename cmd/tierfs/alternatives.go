package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// alternative is one of the commands that bring data back from a store, and are easily confused.
type alternative struct {
	name    string
	purpose string // follows "to"
	// handles lists what the command works on, whether as an argument or in a flag.
	handles []argumentKind
}

var alternatives = []alternative{
	{"restore", "rebuild a broker's lost data directory", []argumentKind{storeURL, emptyDirectory}},
	{"attach", "recover or copy topics into a running cluster", []argumentKind{storeURL, mountPoint, topicName}},
	{"seed", "add replicas to a broker before a reassignment", []argumentKind{mountPoint, topicName, partitionName}},
	{"rehydrate", "make a mount's evicted segments local again", []argumentKind{mountPoint, topicName}},
}

// argumentKind is what an argument appears to be, in the words of an error.
type argumentKind string

const (
	storeURL       argumentKind = "a store"
	emptyDirectory argumentKind = "an empty directory"
	mountPoint     argumentKind = "a tierfs mount"
	topicName      argumentKind = "a topic"
	partitionName  argumentKind = "a partition"
)

// alternativeIndex returns the position of a command in alternatives, or -1.
func alternativeIndex(cmd *cobra.Command) int {
	return slices.IndexFunc(alternatives, func(a alternative) bool { return "tierfs "+a.name == cmd.CommandPath() })
}

// otherAlternatives returns the alternatives to a command, or nil if it is not one of them.
func otherAlternatives(cmd *cobra.Command) []alternative {
	i := alternativeIndex(cmd)
	if i < 0 {
		return nil
	}
	return slices.Delete(slices.Clone(alternatives), i, i+1)
}

// describeAlternatives adds to the help of each alternative when to use the others.
func describeAlternatives(root *cobra.Command) {
	for _, cmd := range root.Commands() {
		for i, a := range otherAlternatives(cmd) {
			cmd.Long += fmt.Sprintf("%s\nTo %s, use \"tierfs %s\".", human.When(i == 0, "\n"), a.purpose, a.name)
		}
	}
}

// adviseAlternatives names the alternatives to cmd that fit a clue, or returns "".
func adviseAlternatives(cmd *cobra.Command, fits func(alternative) bool) string {
	var advice []string
	for _, a := range otherAlternatives(cmd) {
		if fits(a) {
			advice = append(advice, fmt.Sprintf("to %s, use `tierfs %s`", a.purpose, a.name))
		}
	}
	return strings.Join(advice, "; ")
}

// alternativesWithFlag returns advice about a flag that cmd lacks and its alternatives have, or "".
func alternativesWithFlag(cmd *cobra.Command, name string) string {
	if slices.Contains([]string{"json", "dry-run", "config"}, name) { // these say nothing about the purpose
		return ""
	}
	return adviseAlternatives(cmd, func(a alternative) bool {
		other, _, _ := cmd.Root().Find([]string{a.name})
		return other.Flags().Lookup(name) != nil
	})
}

// withAlternatives adds advice to the error of a command if an argument suits only its alternatives.
func withAlternatives(cmd *cobra.Command, err error) error {
	i := alternativeIndex(cmd)
	if i < 0 || err == nil {
		return err
	}
	if _, unknownFlag := errors.AsType[*pflag.NotExistError](err); unknownFlag { // it has its own advice
		return err
	}
	for _, arg := range cmd.Flags().Args() {
		kind := kindOf(arg, !cmd.Flags().Changed("create"))
		if kind != "" && !slices.Contains(alternatives[i].handles, kind) {
			advice := adviseAlternatives(cmd, func(a alternative) bool { return slices.Contains(a.handles, kind) })
			return fmt.Errorf("%w; an argument looks like %s: %s", err, kind, advice) // a URL may have a secret
		}
	}
	return err
}

var (
	partitionPattern = regexp.MustCompile(`^[\w.-]+-\d+$`)
	topicPattern     = regexp.MustCompile(`^[\w.*?-]+$`)
)

// kindOf returns what an argument appears to be, or "". If mustExist is set, a name without a slash
// that is not a file counts as a topic or a partition.
func kindOf(arg string, mustExist bool) argumentKind {
	if storeScheme.MatchString(arg) {
		return storeURL
	}
	if m, ok, _ := mountinfo.At(arg); ok && m.Type == mountinfo.FSType {
		return mountPoint
	}
	entries, err := os.ReadDir(arg)
	switch {
	case err == nil && (len(entries) == 0 || (len(entries) == 1 && entries[0].Name() == "lost+found")):
		return emptyDirectory
	case !errors.Is(err, fs.ErrNotExist) || !mustExist:
		return ""
	case partitionPattern.MatchString(arg):
		return partitionName
	case topicPattern.MatchString(arg):
		return topicName
	}
	return ""
}
