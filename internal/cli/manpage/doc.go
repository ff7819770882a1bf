// Package manpage writes manual pages in the roff format of man(7).
package manpage
