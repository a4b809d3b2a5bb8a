package compat

import (
	"cmp"
	"go/types"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// The fields come from the types, because an answer of a healthy cluster omits many of them.
// TestRoutes checks that each endpoint keeps its outermost fields.
func TestJSONFields(t *testing.T) {
	today := working.jsonFields(t)
	withLatest(t, func(t *testing.T, release *tree) {
		release.jsonFields(t).keptBy(t, today, "JSON of Status.Members[].Name is a string")
	})
}

// jsonFields describes the JSON of the library's exported structs, and of the internal structs with
// JSON tags. The names of internal structs are omitted, because they may change.
func (tr *tree) jsonFields(t *testing.T) facts {
	t.Helper()
	deps, err := output(tr.dir, nil, "go", "list", "-deps", ".")
	if err != nil {
		t.Fatal(err)
	}
	own := slices.DeleteFunc(strings.Fields(deps), func(name string) bool { return !strings.HasPrefix(name, library) })
	f := facts{}
	for _, pkg := range load(t, tr.dir, nil, packages.NeedTypes|packages.NeedSyntax|packages.NeedTypesInfo, own...) {
		for _, expression := range pkg.TypesInfo.Types {
			if s, ok := expression.Type.(*types.Struct); ok && hasJSONTag(s) {
				f.addFields("answer", s, nil)
			}
		}
		for _, name := range pkg.Types.Scope().Names() {
			if object, ok := pkg.Types.Scope().Lookup(name).(*types.TypeName); ok && object.Exported() && pkg.PkgPath == library {
				f.addType(name, object.Type(), nil)
			}
		}
	}
	return f
}

func hasJSONTag(s *types.Struct) bool {
	for i := range s.NumFields() {
		if _, ok := reflect.StructTag(s.Tag(i)).Lookup("json"); ok {
			return true
		}
	}
	return false
}

// addType describes how encoding/json writes typ. outer has the enclosing types, to end a cycle.
func (f facts) addType(path string, typ types.Type, outer []types.Type) {
	if slices.Contains(outer, typ) {
		return
	}
	outer = append(outer, typ)
	for _, method := range []string{"MarshalJSON", "MarshalText"} {
		if found, _, _ := types.LookupFieldOrMethod(typ, true, nil, method); found != nil {
			f.add("JSON of %s comes from %s of %s", path, method, typ)
			return
		}
	}
	switch typ := typ.Underlying().(type) {
	case *types.Pointer:
		f.addType(path, typ.Elem(), outer)
	case *types.Struct:
		f.addFields(path, typ, outer)
	case *types.Map:
		f.addType(path+".*", typ.Elem(), outer)
	case *types.Slice:
		if types.Identical(typ.Elem(), types.Typ[types.Byte]) {
			f.add("JSON of %s is base64", path)
		} else {
			f.addType(path+"[]", typ.Elem(), outer)
		}
	case *types.Array:
		f.addType(path+"[]", typ.Elem(), outer)
	case *types.Basic:
		if typ.Info()&types.IsInteger != 0 {
			f.add("JSON of %s is an integer", path)
		} else {
			f.add("JSON of %s is a %s", path, typ)
		}
	}
}

func (f facts) addFields(path string, s *types.Struct, outer []types.Type) {
	for i := range s.NumFields() {
		field, tag := s.Field(i), reflect.StructTag(s.Tag(i)).Get("json")
		name, options, _ := strings.Cut(tag, ",")
		inner := path + "." + cmp.Or(name, field.Name())
		switch {
		case field.Embedded() && name == "":
			f.addType(path, field.Type(), outer)
		case !field.Exported() || tag == "-":
		case strings.Contains(options, "string"):
			f.add("JSON of %s is quoted", inner)
		default:
			f.addType(inner, field.Type(), outer)
			if !strings.Contains(options, "omit") {
				f.add("JSON of %s is always present", inner)
			}
		}
	}
}
