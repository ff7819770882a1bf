package released

import (
	"cmp"
	"fmt"
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// moved maps the internal types that occur in released signatures to their names in the lists. A
// program cannot have used these names.
var moved = map[string]string{
	"internal/format/backing.Attachment":      "internal/source.Attachment",
	"internal/format/backing.Housekeeping":    "internal/source.Housekeeping",
	"internal/format/session.Abort":           "internal/base/session.Abort",
	"internal/format/storefmt.OrphanResult":   "internal/source.Buried",
	"internal/format/storefmt.Manifest":       "internal/source.Manifest",
	"internal/format/storefmt.KnownMarker":    "internal/source.Named",
	"internal/format/storefmt.Registration":   "internal/source.Registration",
	"internal/format/storefmt.Upload":         "internal/source.Upload",
	"internal/format/storefmt.VolumeManifest": "internal/source.VolumeManifest",
	"internal/archive/silent.Volume":          "internal/silent.Volume",
	"internal/store/remote.Segment":           "internal/remote.Segment",
	"internal/volume/keepdeleted.Keeper":      "internal/keepdeleted.Keeper",
	"internal/volume/redundancy.Report":       "internal/redundancy.Report",
	"internal/volume/retention.Compaction":    "internal/retention.Compaction",
	"internal/volume/seed.Options":            "internal/seed.Options",
	"internal/volume/sweep.Shared":            "internal/sweep.Shared",
}

// writer writes declarations, each as one line.
type writer struct {
	names map[*types.TypeName][]string // the names of each type: several, because of aliases
	turn  int                          // the index of the name to write
	lines []string
}

// declarations lists the exported declarations of the packages. released contains the lines of an
// earlier list. A type that has been renamed is listed under its released name, and a type that
// replaces several released types is listed under each of their names.
func declarations(packages []*types.Package, released []string) []string {
	w := &writer{names: make(map[*types.TypeName][]string)}
	most := 1
	for _, p := range packages {
		for _, name := range exported(p.Scope()) {
			o, ok := p.Scope().Lookup(name).(*types.TypeName)
			if !ok {
				continue
			}
			if named, ok := types.Unalias(o.Type()).(*types.Named); ok && isReleased(released, own(o)) {
				w.names[named.Obj()] = append(w.names[named.Obj()], own(o))
				most = max(most, len(w.names[named.Obj()]))
			}
		}
	}
	for w.turn = range most {
		for _, p := range packages {
			for _, name := range exported(p.Scope()) {
				w.object(p.Scope().Lookup(name))
			}
		}
	}
	return w.lines
}

func exported(s *types.Scope) []string {
	return slices.DeleteFunc(s.Names(), func(name string) bool { return !token.IsExported(name) })
}

// isReleased reports whether a list has a type of that name.
func isReleased(released []string, name string) bool {
	return slices.ContainsFunc(released, func(line string) bool { return strings.HasPrefix(line, "type "+name+" ") })
}

// own returns an object's name, with the path of its package within the module.
func own(o types.Object) string {
	if o.Pkg() == nil {
		return o.Name()
	}
	name := strings.TrimPrefix(o.Pkg().Path(), module) + "." + o.Name()
	return cmp.Or(moved[name], name)
}

func (w *writer) line(format string, args ...any) {
	w.lines = append(w.lines, fmt.Sprintf(format, args...))
}

func (w *writer) object(o types.Object) {
	switch o := o.(type) {
	case *types.Const:
		w.line("const %s %s = %s", own(o), w.text(o.Type()), o.Val().ExactString())
	case *types.Var:
		w.line("var %s %s", own(o), w.text(o.Type()))
	case *types.Func:
		w.line("func %s%s", own(o), w.signature(o.Signature()))
	case *types.TypeName:
		w.declared(own(o), types.Unalias(o.Type()))
	}
}

// declared lists a type with its fields and methods.
func (w *writer) declared(name string, t types.Type) {
	switch under := t.Underlying().(type) {
	case *types.Struct:
		w.line("type %s struct", name)
		w.fields(name, under)
	default:
		w.line("type %s %s", name, w.text(under))
	}
	if types.Comparable(t) {
		w.line("comparable %s", name)
	}
	if types.IsInterface(t) {
		return
	}
	onValue := types.NewMethodSet(t)
	for m := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if !m.Obj().Exported() {
			continue
		}
		receiver := "*" + name
		if onValue.Lookup(m.Obj().Pkg(), m.Obj().Name()) != nil {
			receiver = name
		}
		w.line("method (%s) %s%s", receiver, m.Obj().Name(), w.signature(m.Type().(*types.Signature)))
	}
}

// fields lists exported fields. The fields of an unexported embedded struct count as fields of the
// outer struct.
func (w *writer) fields(name string, s *types.Struct) {
	for f := range s.Fields() {
		if f.Exported() {
			w.line("field %s.%s %s", name, f.Name(), w.text(f.Type()))
		} else if inner, ok := f.Type().Underlying().(*types.Struct); ok && f.Embedded() {
			w.fields(name, inner)
		}
	}
}

// text writes a type without the names of parameters, which may change.
func (w *writer) text(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		name := own(t.Obj())
		if names := w.names[t.Obj()]; len(names) > 0 {
			name = names[w.turn%len(names)]
		}
		if t.TypeArgs().Len() == 0 {
			return name
		}
		var args []string
		for a := range t.TypeArgs().Types() {
			args = append(args, w.text(a))
		}
		return name + "[" + strings.Join(args, ", ") + "]"
	case *types.Pointer:
		return "*" + w.text(t.Elem())
	case *types.Slice:
		return "[]" + w.text(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), w.text(t.Elem()))
	case *types.Map:
		return "map[" + w.text(t.Key()) + "]" + w.text(t.Elem())
	case *types.Chan:
		return [...]string{"chan ", "chan<- ", "<-chan "}[t.Dir()] + "(" + w.text(t.Elem()) + ")"
	case *types.Signature:
		return "func" + w.signature(t)
	case *types.Interface:
		return w.methods(t)
	default: // basic types, type parameters, structs without a name
		return types.TypeString(t, func(p *types.Package) string { return strings.TrimPrefix(p.Path(), module) })
	}
}

// methods writes an interface. A new method is an incompatible change, because every implementation
// must have it.
func (w *writer) methods(t *types.Interface) string {
	if !t.IsMethodSet() || t.NumMethods() == 0 {
		return types.TypeString(t, nil)
	}
	var list []string
	for m := range t.Methods() {
		list = append(list, m.Name()+w.signature(m.Signature()))
	}
	slices.Sort(list)
	return "interface{ " + strings.Join(list, "; ") + " }"
}

func (w *writer) signature(s *types.Signature) string {
	var text strings.Builder
	if s.TypeParams().Len() > 0 {
		var list []string
		for p := range s.TypeParams().TypeParams() {
			list = append(list, p.Obj().Name()+" "+w.text(p.Constraint()))
		}
		fmt.Fprintf(&text, "[%s]", strings.Join(list, ", "))
	}
	fmt.Fprintf(&text, "(%s)", w.tuple(s.Params(), s.Variadic()))
	switch s.Results().Len() {
	case 0:
	case 1:
		text.WriteString(" " + w.tuple(s.Results(), false))
	default:
		fmt.Fprintf(&text, " (%s)", w.tuple(s.Results(), false))
	}
	return text.String()
}

func (w *writer) tuple(t *types.Tuple, variadic bool) string {
	var list []string
	for v := range t.Variables() {
		list = append(list, w.text(v.Type()))
	}
	if variadic {
		last := len(list) - 1
		list[last] = "..." + strings.TrimPrefix(list[last], "[]")
	}
	return strings.Join(list, ", ")
}
