package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/config"
)

// manualBlocks returns the fenced blocks in a language, by the page of the manual that has them.
func manualBlocks(t *testing.T, language string) map[string][]string {
	t.Helper()
	found := map[string][]string{}
	for _, pattern := range []string{"../../README.md", "../../docs/*.md", "../../docs/reference/*.md"} {
		names, err := filepath.Glob(pattern)
		must(t, err)
		for _, name := range names {
			page, err := os.ReadFile(name)
			must(t, err)
			for _, m := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllSubmatch(page, -1) {
				found[name] = append(found[name], string(m[1]))
			}
		}
	}
	if len(found) == 0 {
		t.Fatalf("the manual has no %s block", language)
	}
	return found
}

// The tierfs command lines of the manual are valid, including those that no test can run.
func TestManualCommandsParse(t *testing.T) {
	commandLine := regexp.MustCompile(`(?m)(?:^ *|until | -- )tierfs ([^|&><#;\n]*)`)
	for page, blocks := range manualBlocks(t, "sh") {
		script := strings.ReplaceAll(strings.Join(blocks, ""), "\\\n", "")
		for _, line := range commandLine.FindAllStringSubmatch(script, -1) {
			if err := parseCommandLine(line[1]); err != nil {
				t.Errorf("%s: tierfs %s: %v", page, line[1], err)
			}
		}
	}
}

// The settings files of the manual have only known keys and well-formed values.
func TestManualSettingsLoad(t *testing.T) {
	const recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	for page, blocks := range manualBlocks(t, "toml") {
		for _, block := range blocks {
			must(t, os.WriteFile(file, []byte(strings.ReplaceAll(block, "age1…", recipient)), 0o600))
			if _, err := config.Load(config.Input{File: file}); err != nil {
				t.Errorf("%s: %v\n%s", page, err, block)
			}
		}
	}
}

// parseCommandLine parses the arguments of tierfs without running the command. A warning counts as
// an error.
func parseCommandLine(line string) error {
	return parseCommandLineWith(line, func(*cobra.Command, []string) error { return nil })
}

// parseCommandLineWith calls run in place of the command.
func parseCommandLineWith(line string, run func(*cobra.Command, []string) error) error {
	var args []string
	for _, word := range regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`).FindAllString(line, -1) {
		args = append(args, strings.Trim(word, `'"`))
	}
	var stderr strings.Builder
	root, _ := (&program{stderr: &stderr}).commands()
	for _, c := range visibleCommands(root) {
		c.RunE = run
	}
	root.SetOut(io.Discard)
	root.SetArgs(args)
	if err := root.Execute(); err != nil || stderr.Len() == 0 {
		return err
	}
	return errors.New(stderr.String())
}

// visibleCommands returns cmd and all visible commands below it.
func visibleCommands(cmd *cobra.Command) []*cobra.Command {
	list := []*cobra.Command{cmd}
	for _, c := range subcommands(cmd) {
		list = append(list, visibleCommands(c)...)
	}
	return list
}
