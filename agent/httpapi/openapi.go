package httpapi

import (
	"cmp"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// Handlers that decode or encode JSON themselves do not show its type. These maps have it, by the name of the operation.
var (
	requestTypes = map[string]any{
		"submitJob": api.SubmitRequest{}, "planJob": sheaf.Job{}, "putStanding": api.StandingRequest{}, "previewJob": api.PreviewRequest{},
		"checkStanding": api.StandingCheck{},
	}
	responseTypes = map[string]any{
		"putUploadsPack": api.Pack{}, "putOperatorSnapshot": api.RestoredSnapshot{}, "getOpenapiJson": map[string]any{},
	}
)

// parameterDocs describes the parameters that have no doc tag.
var parameterDocs = map[string]string{
	"job": "ID of a run, a unique prefix of it, or the name of a job for its latest run", "namespace": "name of the namespace",
	"n": "number of the partition, from 0", "partition": "number of the partition, from 0", "node": "ID or name of the node",
	"name": "name of the object", "pool": "name of the pool", "secret": "name of the secret", "accessor": "accessor of the token",
	"join_token": "ID of the join token", "profile": "cpu, or a profile of the Go runtime such as heap",
	"sha256": "digest of the pack, in hex", "size": "bytes of the pack", api.HeaderToken: "a token", "Authorization": "Bearer, and a token",
}

// buildDocument returns the OpenAPI document. It reflects on every type of the API, so it waits for the first request.
func (a *API) buildDocument() *huma.OpenAPI {
	schemas := newSchemas()
	router := a.bind(schemas, endpoints...)
	doc := router.OpenAPI()
	doc.Info = &huma.Info{Title: "Sheaf", Version: "v1", Description: "Runs data-parallel batch jobs. Every agent serves this API."}
	doc.Components.SecuritySchemes = map[string]*huma.SecurityScheme{
		"token":  {Type: "apiKey", In: "header", Name: api.HeaderToken},
		"bearer": {Type: "http", Scheme: "bearer"},
	}
	content := func(sample any) map[string]*huma.MediaType {
		return map[string]*huma.MediaType{"application/json": {Schema: schemas.Schema(reflect.TypeOf(sample), true, "")}}
	}
	for _, e := range endpoints {
		op := documentedOperation(doc, e)
		op.Tags = []string{operationTag(e.path)}
		for _, p := range op.Parameters {
			p.Description = cmp.Or(p.Description, parameterDocs[p.Name])
		}
		if sample := responseTypes[op.OperationID]; sample != nil {
			op.Responses["200"].Content = content(sample)
		}
		if sample := requestTypes[op.OperationID]; sample != nil {
			if replaced := op.RequestBody.Content["application/json"]; replaced != nil {
				delete(schemas.Map(), strings.TrimPrefix(replaced.Schema.Ref, schemaPrefix))
			}
			op.RequestBody.Content = content(sample)
		} else if takesBytes(e.path) && e.maxBody > 0 {
			binary := &huma.MediaType{Schema: rawResponse{}.schema(router)}
			op.RequestBody = &huma.RequestBody{Required: true, Content: map[string]*huma.MediaType{"application/octet-stream": binary}}
		}
		if op.RequestBody != nil {
			for _, media := range op.RequestBody.Content {
				markRequired(schemas, media.Schema, map[string]bool{})
			}
		}
	}
	doc.Webhooks = map[string]*huma.PathItem{"notification": {Post: &huma.Operation{
		OperationID: "notification", Summary: "Receive an event of a job with a notify block",
		RequestBody: &huma.RequestBody{Required: true, Content: content(sheaf.NotificationBody{})},
		Responses:   map[string]*huma.Response{"2XX": {Description: "It is delivered. After any other status, the servers retry."}},
	}}}
	describeSchemas(schemas)
	return doc
}

func documentedOperation(doc *huma.OpenAPI, e endpoint) *huma.Operation {
	item := doc.Paths[e.path]
	return map[string]*huma.Operation{
		"GET": item.Get, "PUT": item.Put, "POST": item.Post, "DELETE": item.Delete, "PATCH": item.Patch,
	}[e.method]
}

// operationNames has the names that do not follow from their routes.
var operationNames = map[string]string{
	"PUT /v1/jobs": "submitJob", "POST /v1/jobs/parse": "parseJob", "PUT /v1/jobs/parse": "parseForm", "POST /v1/jobs/plan": "planJob",
	"POST /v1/inputs/preview": "previewJob", "POST /v1/acl/login/device": "startLogin", "POST /v1/acl/login": "finishLogin",
	"GET /v1/standing": "listStanding", "POST /v1/join-tokens": "createJoinToken", "POST /v1/acl/tokens": "createAclToken",
	"GET /v1/cluster": "getMembership", "POST /v1/cluster/tokens": "createClusterToken",
	"POST /v1/node/{node}/eligibility": "setNodeEligibility", "POST /v1/operator/keyring": "changeOperatorKeyring",
	"POST /v1/agent/forget-region": "forgetRegion", "POST /v1/regions/accept": "acceptRegion", "POST /v1/regions/remove": "removeRegion",
	"POST /v1/operator/raft/remove-peer": "removeRaftPeer", "POST /v1/operator/raft/transfer-leadership": "transferLeadership",
}

// operationID returns the name of a route in generated clients: getJobSummary for GET /v1/job/{job}/summary. The path of a POST
// ends with its verb, as in stopJob.
func operationID(method, path string) string {
	if name := operationNames[method+" "+path]; name != "" {
		return name
	}
	words := slices.DeleteFunc(strings.Split(path, "/"), func(s string) bool { return s == "" || s == "v1" || s[0] == '{' })
	verb := strings.ToLower(method)
	switch last := len(words) - 1; method {
	case http.MethodPost:
		verb, words = words[last], words[:last]
	case http.MethodPatch:
		verb = "update"
	}
	words = strings.FieldsFunc(verb+"-"+strings.Join(words, "-"), func(r rune) bool { return r == '-' || r == '.' })
	for i, word := range words[1:] {
		words[i+1] = strings.ToUpper(word[:1]) + word[1:]
	}
	return strings.Join(words, "")
}

// operationTag returns the group of a route: the first word of its path, in the plural if a route has that.
func operationTag(path string) string {
	word, _, _ := strings.Cut(strings.TrimPrefix(path, "/v1/"), "/")
	switch word {
	case "partition", "inputs", "evaluations":
		return "jobs"
	case "", "status", "metrics", "openapi.json":
		return "agent"
	}
	if slices.ContainsFunc(endpoints, func(e endpoint) bool { return e.path == "/v1/"+word+"s" }) {
		return word + "s"
	}
	return word
}
