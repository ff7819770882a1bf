package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/human"
)

// SuggestPattern returns advice about a topic pattern that matches no topic, such as the probable
// meaning of a regular expression, a list or a misspelled name. It returns "" if it has no advice.
func SuggestPattern(pattern string, topics []string) string {
	globs := fromRegexp(pattern)
	matches := func(name string) bool { return Match(globs[0], name) }
	// A dot before * is valid in a pattern, so it does not by itself indicate a regular expression.
	if strings.ContainsAny(pattern, `^$|,()[]+\`) || slices.ContainsFunc(topics, matches) {
		const rule = "a pattern is not a regular expression or a list, and only * and ? are wildcards"
		switch {
		case strings.ContainsAny(strings.Join(globs, ""), `^$()[]+\`):
			return rule
		case len(globs) > 1:
			return fmt.Sprintf("%s: use a separate pattern for each of %q", rule, globs)
		}
		return fmt.Sprintf("%s: did you mean %q?", rule, globs[0])
	}
	if name := nearestPattern(pattern, topics); name != "" {
		return fmt.Sprintf("did you mean %q?", name)
	}
	return ""
}

// fromRegexp translates the common parts of a regular expression, with one result per alternative.
func fromRegexp(expr string) (globs []string) {
	bare := func(s string) string { return strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(s), "^"), "$") }
	expr = strings.ReplaceAll(bare(expr), ",", "|")
	if strings.HasPrefix(expr, "(") && strings.HasSuffix(expr, ")") {
		expr = expr[1 : len(expr)-1]
	}
	wildcards := strings.NewReplacer(`\.`, ".", ".*", "*", ".+", "?*")
	for alternative := range strings.SplitSeq(expr, "|") {
		globs = append(globs, wildcards.Replace(bare(alternative)))
	}
	return globs
}

// nearestPattern returns a pattern that matches a topic and differs from the given pattern only by
// case or a few characters, or "". It keeps a trailing *.
func nearestPattern(pattern string, topics []string) string {
	stem, open := strings.CutSuffix(pattern, "*")
	var candidates []string
	spelling := map[string]string{}
	for _, topic := range topics {
		if open {
			topic = topic[:min(len(topic), len(stem))] + "*"
		}
		if lower := strings.ToLower(topic); spelling[lower] == "" {
			candidates = append(candidates, lower)
			spelling[lower] = topic
		}
	}
	return spelling[human.Nearest(strings.ToLower(pattern), candidates, 1+len(stem)/3)]
}
