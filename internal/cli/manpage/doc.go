// Package manpage writes manual pages in the roff format of man(7). It also has the pages that
// describe no command: those of the settings file and of the mount helper.
package manpage
