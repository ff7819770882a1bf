// Package reasons has the texts that tell an operator why a segment stays local.
package reasons
