package httpapi

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sheaf-run/agent/sheaf"
)

// descriptionsJSON has the comments and constants of the API's types; see command describe.
//
//go:generate go run ./describe descriptions.json . ../../api ../../sheaf
//go:embed descriptions.json
var descriptionsJSON []byte

const schemaPrefix = "#/components/schemas/"

// requiredFields has the fields of request bodies that have no default, by schema. All others are optional, as a new one must be.
var requiredFields = map[string]string{
	"SubmitRequest": "job", "StandingRequest": "job", "PreviewRequest": "job", "ParseRequest": "hcl", "StandingCheck": "jobs",
	"Job": "name task", "Task": "name driver", "Input": "name source", "Output": "name", "JobFile": "path",
	"Device": "name count", "TaskSecret": "name", "Setup": "command", "Reduce": "name task", "Publish": "to",
	"Constraint": "attribute", "Affinity": "attribute", "ExitPolicy": "codes action",
	"Rows": "columns", "Parameter": "name values", "Combine": "kind", "Over": "input",
	"Multiregion": "regions", "RegionCount": "name", "Periodic": "cron", "Trigger": "on_change", "JobParameter": "name",
	"Notify": "url_secret on",

	"Pool": "name max node", "PoolNode": "cores memory", "PoolDevice": "kind count", "PoolLauncher": "kind", "JoinTokenRequest": "pool",
	"UploadRequest": "packs indexes", "Pack": "sha256 size", "PolicyRequest": "rules", "TokenRequest": "type",
	"RegionRequest": "region", "RegionRemoval": "region", "RemovePeer": "id", "KeyringChange": "operation key",
	"EligibilityRequest": "eligible", "StandingChange": "paused", "ClusterTokenRequest": "role",
	"AutopilotConfig": "cleanup_dead_servers dead_server_after last_contact_threshold max_trailing_logs min_quorum " +
		"server_stabilization_time modify_index",
}

// byteFields has the fields that hold bytes. If those are not UTF-8, the field NAME_b64 replaces NAME.
var byteFields = map[string]string{"File": "path link header", "Part": "path", "OutputConflict": "path"}

// textForms describes the types that are strings in JSON, but not in Go.
var textForms = map[reflect.Type]string{
	reflect.TypeFor[sheaf.Duration](): `a duration such as "90s"`,
	reflect.TypeFor[sheaf.Size]():     `a size such as "512MiB"`,
	reflect.TypeFor[sheaf.Ranges]():   `numbers and ranges such as "3,7-9"`,
}

func newSchemas() huma.Registry {
	schemas := huma.NewMapRegistry(schemaPrefix, huma.DefaultSchemaNamer)
	for t := range textForms {
		schemas.RegisterTypeAlias(t, reflect.TypeFor[string]())
	}
	schemas.RegisterTypeAlias(reflect.TypeFor[sheaf.NamedValues](), reflect.TypeFor[map[string]string]())
	schemas.RegisterTypeAlias(reflect.TypeFor[sheaf.Threshold](), reflect.TypeFor[threshold]())
	return schemas
}

// threshold describes a sheaf.Threshold: a number, or a percentage as a string.
type threshold struct{}

// Schema implements huma.SchemaProvider.
func (threshold) Schema(huma.Registry) *huma.Schema {
	return &huma.Schema{OneOf: []*huma.Schema{{Type: huma.TypeInteger}, {Type: huma.TypeString, Description: `a share, for example "5%"`}}}
}

// parameterSchemas is a registry that describes no structs. Serving a request needs only the schemas of its parameters.
type parameterSchemas struct{ huma.Registry }

// Schema implements huma.Registry.
func (r parameterSchemas) Schema(t reflect.Type, allowRef bool, hint string) *huma.Schema {
	if elementType(t).Kind() == reflect.Struct {
		return &huma.Schema{}
	}
	return r.Registry.Schema(t, allowRef, hint)
}

// elementType returns the type behind pointers and unnamed lists.
func elementType(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice && t.Name() == "" {
		t = t.Elem()
	}
	return t
}

// markRequired applies requiredFields to all objects within the schema of a request body.
func markRequired(schemas huma.Registry, s *huma.Schema, seen map[string]bool) {
	for s.Items != nil {
		s = s.Items
	}
	name, ok := strings.CutPrefix(s.Ref, schemaPrefix)
	if !ok || seen[name] {
		return
	}
	seen[name], s = true, schemas.Map()[name]
	s.Required = strings.Fields(requiredFields[name])
	for _, property := range s.Properties {
		markRequired(schemas, property, seen)
	}
}

// descriptions has the content of descriptionsJSON.
type descriptions map[string]struct {
	Text string
	Enum []any
}

// describeSchemas adds descriptions and enumerations to all schemas.
func describeSchemas(schemas huma.Registry) {
	var all descriptions
	_ = json.Unmarshal(descriptionsJSON, &all) // it is generated, and the document is tested
	states := all["sheaf.PartitionState"]
	states.Text = "PartitionState is the state of a partition."
	for i := range sheaf.PartitionStates {
		states.Enum = append(states.Enum, sheaf.PartitionState(i).String())
	}
	all["sheaf.PartitionState"] = states

	for name, s := range maps.Clone(schemas.Map()) {
		t := schemas.TypeFromRef(schemaPrefix + name)
		s.Description = all[t.String()].Text
		for _, f := range reflect.VisibleFields(t) {
			key, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if property := s.Properties[key]; property != nil {
				owner := t
				if depth := len(f.Index) - 1; depth > 0 {
					owner = elementType(t.FieldByIndex(f.Index[:depth]).Type)
				}
				all.describe(schemas, property, owner.String()+"."+f.Name, elementType(f.Type))
			}
		}
		for key := range strings.FieldsSeq(byteFields[name]) {
			s.Required = slices.DeleteFunc(s.Required, func(required string) bool { return required == key })
			s.Properties[key+"_b64"] = &huma.Schema{Type: huma.TypeString, ContentEncoding: "base64",
				Description: "replaces `" + key + "` if that is not UTF-8"}
		}
	}
}

// describe describes a property by the comment of its field, or else of its type. A type with constants gets a schema of its own.
func (all descriptions) describe(schemas huma.Registry, property *huma.Schema, field string, t reflect.Type) {
	value := property
	for value.Items != nil {
		value = value.Items
	}
	typ := all[t.String()]
	if typ.Enum != nil {
		schemas.Map()[t.Name()] = &huma.Schema{Type: huma.TypeString, Enum: typ.Enum, Description: typ.Text}
		*value = huma.Schema{Ref: schemaPrefix + t.Name(), Description: value.Description}
	} else if value.Enum == nil {
		value.Enum = all[field].Enum
	}
	property.Description = cmp.Or(property.Description, all[field].Text, typ.Text)
	if form := textForms[t]; form != "" {
		property.Description = strings.TrimLeft(property.Description+" ("+form+")", " ")
	}
}
