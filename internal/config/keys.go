package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/human"
)

// key is one setting of a Config: its path and its field.
type key struct {
	path   string // "store.s3.bucket"
	secret string // "whole", "shown" (the same, but it has a flag), "user" (a URL's credentials or query), or ""
	help   string // the description
	field  reflect.Value
}

func (k key) env() string  { return "TIERFS_" + strings.ToUpper(strings.ReplaceAll(k.path, ".", "_")) }
func (k key) flag() string { return strings.NewReplacer(".", "-", "_", "-").Replace(k.path) }

// shown returns value with any secret redacted, for an error or a listing.
func (k key) shown(value string) string {
	switch {
	case value == "" || value == `""`:
	case k.secret == "whole", k.secret == "shown", hasSecretKey(value),
		k.secret == "user" && strings.ContainsAny(value, "@?"):
		return "***"
	}
	return human.Redact(value) // any value may contain a misplaced URL
}

// keys lists the settings of c in the order of its fields.
func (c *Config) keys() []key {
	return fields("", reflect.ValueOf(c).Elem())
}

// fields lists the settings of a struct, including those of nested tables.
func fields(prefix string, table reflect.Value) []key {
	var list []key
	for i := range table.NumField() {
		f := table.Type().Field(i)
		name := f.Tag.Get("toml")
		if name == "" {
			continue
		}
		if f.Type.Kind() == reflect.Struct {
			list = append(list, fields(prefix+name+".", table.Field(i))...)
			continue
		}
		list = append(list, key{
			path:   prefix + name,
			secret: f.Tag.Get("secret"),
			help:   cmp.Or(f.Tag.Get("help"), help[prefix+name]),
			field:  table.Field(i),
		})
	}
	return list
}

// setText sets the field from the text of an environment variable or a flag.
func (k key) setText(s string) error {
	switch p := k.field.Addr().Interface().(type) {
	case *string:
		*p = k.word(cleanPasted(k.path, decoded(s)))
		return nil
	case *bool:
		return parse(p, s, parseBool)
	case *int:
		if strings.HasSuffix(k.path, "_percent") {
			s = strings.TrimSuffix(strings.TrimSpace(s), "%")
		}
		return parse(p, s, parseInt)
	case *Duration:
		return parse(p, s, ParseDuration)
	case *Bytes:
		return parse(p, s, ParseBytes)
	case *AutoBytes:
		return parse(p, s, parseAutoBytes)
	case *Rate:
		return parse(p, s, ParseRate)
	case *Count:
		return parse(p, s, ParseCount)
	case *Price:
		return parse(p, s, ParsePrice)
	case *[]string:
		*p = nil
		for item := range strings.SplitSeq(s, ",") {
			if item = strings.TrimSpace(item); item != "" {
				*p = append(*p, item)
			}
		}
		return nil
	}
	return fmt.Errorf("can only be set in the file")
}

// setValue sets the field from a TOML value. Numbers and booleans may be quoted.
func (k key) setValue(v any) error {
	field := k.field.Addr().Interface()
	switch v := v.(type) {
	case string:
		return k.setText(v)
	case int64:
		switch field.(type) {
		case *bool, *int, *Duration, *Bytes, *AutoBytes, *Rate, *Count, *Price:
			return k.setText(strconv.FormatInt(v, 10))
		}
	case float64:
		if _, ok := field.(*Price); ok {
			return k.setText(strconv.FormatFloat(v, 'f', -1, 64))
		}
	case bool:
		if p, ok := field.(*bool); ok {
			*p = v
			return nil
		}
	case []any:
		if p, ok := field.(*[]string); ok {
			return setStrings(p, v)
		}
		if k.path == "kafka.bootstrap_servers" {
			var servers []string
			if err := setStrings(&servers, v); err != nil {
				return err
			}
			return k.setText(strings.Join(servers, ","))
		}
	}
	return k.wrongType()
}

// wrongType returns the error for a TOML value whose type does not fit the field.
func (k key) wrongType() error {
	switch k.field.Interface().(type) {
	case bool:
		return errNoBool
	case int:
		return errNoWholeNumber
	case Bytes, AutoBytes, Rate, Count:
		return errors.New("is neither a string in quotes nor a whole number")
	case Price:
		return errNoPrice
	case []string:
		return errors.New("is not a list")
	}
	return errors.New("is not a string in quotes")
}

func setStrings(p *[]string, items []any) error {
	*p = nil
	for _, item := range items {
		s, ok := item.(string)
		if !ok {
			return errors.New("contains an item that is not a string in quotes")
		}
		*p = append(*p, s)
	}
	return nil
}

// words lists the allowed values of an enumerated setting, or nil for other settings.
func (k key) words() []string { return ChoicesOf(k.path) }

// word returns the allowed value that equals s except for case, or else s.
func (k key) word(s string) string {
	for _, w := range k.words() {
		if strings.EqualFold(w, strings.TrimSpace(s)) {
			return w
		}
	}
	return s
}

func parse[T any](p *T, s string, read func(string) (T, error)) error {
	v, err := read(s)
	if err != nil {
		return err
	}
	*p = v
	return nil
}

func parseBool(s string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "true", "yes", "on", "1":
		return true, nil
	case "false", "no", "off", "0":
		return false, nil
	}
	return false, errNoBool
}

func parseInt(s string) (int, error) {
	n, err := strconv.ParseInt(strings.TrimSpace(s), 10, 64)
	if err != nil || n > math.MaxInt32 || n < math.MinInt32 {
		return 0, errNoWholeNumber
	}
	return int(n), nil
}

// text formats the field's value in the file's syntax, without quotes.
func (k key) text() string {
	if items, ok := k.field.Interface().([]string); ok {
		return strings.Join(items, ",")
	}
	return fmt.Sprint(k.field.Interface())
}

// example shows how to write a value of the field's type, for use in errors.
func (k key) example() string {
	if k.path == "store.share" {
		return `write "auto" to share within a Kafka cluster, "off" not to share, or a group's name in quotes`
	}
	if k.path == "encryption.recipients" {
		return `write it like ["age1…"]`
	}
	if words := k.words(); words != nil {
		return fmt.Sprintf("use one of %q", words)
	}
	switch k.field.Interface().(type) {
	case bool:
		return "write true or false"
	case int:
		return "write a whole number, such as 4"
	case Count:
		return `write a whole number or "auto"`
	case Duration:
		return `write it like "300 ms", "5 s", "10 m" or "1 d"`
	case Bytes:
		return `write it like "64 KiB", "8 MiB" or "4 GiB"`
	case AutoBytes:
		return `write it like "256 MiB" or "auto"`
	case Rate:
		return `write it like "100 MiB/s" or "unlimited"`
	case Price:
		return "write a number, such as 0.023"
	case []string:
		return `write it like ["updatedb", "locate"]`
	}
	return "write it in quotes"
}
