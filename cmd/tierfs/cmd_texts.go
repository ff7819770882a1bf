package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/config"
)

// textsCommand returns the hidden command that generates the man pages, shell completions and
// sample settings file for a package.
func textsCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "texts DIRECTORY",
		Short:  "Write man pages, shell completions and a sample settings file to a directory such as /usr/local/share",
		Hidden: true, // needed only at installation
		Args:   between(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			texts, err := texts(cmd.Root())
			if err != nil {
				return err
			}
			for name, text := range texts {
				path := filepath.Join(args[0], name)
				err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, text, 0o644))
				if err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// texts returns the generated files by their path relative to a directory such as /usr/share.
func texts(root *cobra.Command) (map[string][]byte, error) {
	files := map[string][]byte{"tierfs/tierfs.toml": config.Sample()}
	for name, write := range map[string]func(io.Writer) error{
		"bash-completion/completions/tierfs":    func(w io.Writer) error { return root.GenBashCompletionV2(w, true) },
		"zsh/site-functions/_tierfs":            root.GenZshCompletion,
		"fish/vendor_completions.d/tierfs.fish": func(w io.Writer) error { return root.GenFishCompletion(w, true) },
	} {
		var b bytes.Buffer
		if err := write(&b); err != nil {
			return nil, err
		}
		files[name] = b.Bytes()
	}
	return files, addManual(files)
}
